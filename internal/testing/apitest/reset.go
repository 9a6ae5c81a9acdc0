package apitest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// reusable is a server that can return to its initial objects. A reset writes to etcd, where no finalizer,
// policy or webhook of a test can hold it up. The API server sees the changes in its watches.
type reusable struct {
	*Server
	home     string // The directory has the server's files.
	lastUser string
	kube     *kubernetes.Clientset
	initial  map[string]stored
	// lists maps the prefix of a resource's keys to its path in the API.
	lists map[string]string
}

// isServersOwn reports whether the API server keeps a key up to date by itself.
func isServersOwn(key string) bool {
	if path.Base(key) == "holdfast" { // The chart has a FlowSchema and a priority level of this name.
		return false
	}
	return slices.ContainsFunc([]string{
		"apiregistration.k8s.io/", "flowschemas/", "prioritylevelconfigurations/", "peerserverleases/",
		"leases/kube-system/apiserver-", "configmaps/kube-system/kube-apiserver-", "configmaps/kube-system/extension-apiserver-",
	}, func(prefix string) bool { return strings.HasPrefix(key, registry+prefix) })
}

// remember records the objects to which reset returns.
func (r *reusable) remember(ctx context.Context) (err error) {
	if r.kube, _, err = r.Clients(); err != nil {
		return err
	}
	err = Await(ctx, startLimit, "the API server has created its own objects", func(ctx context.Context) error {
		_, err := r.kube.CoreV1().Services(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
		return errors.Join(err, r.discoverLists())
	})
	if err != nil {
		return err
	}
	initial, err := r.gateway.list(ctx, false)
	if err == nil {
		r.initial = initial
	}
	return err
}

func (r *reusable) discoverLists() error {
	versions, err := r.kube.Discovery().ServerPreferredResources()
	r.lists = map[string]string{"minions/": "/api/v1/nodes", "services/specs/": "/api/v1/services"}
	for _, version := range versions {
		root, group := "/apis", path.Dir(version.GroupVersion)
		if group == "." {
			root = "/api"
		}
		for _, resource := range version.APIResources {
			list := path.Join(root, version.GroupVersion, resource.Name)
			// The keys of built-in kinds have no group.
			r.lists[resource.Name+"/"], r.lists[group+"/"+resource.Name+"/"] = list, list
		}
	}
	delete(r.lists, "services/") // The prefix has Endpoints too.
	return err
}

// maxPasses is far more than late requests can cause.
const maxPasses = 100

// reset undoes all changes since remember, and returns when the API server knows of that.
func (r *reusable) reset(ctx context.Context) error {
	changed, err := r.restore(ctx)
	if err != nil {
		return err
	}
	touches := func(prefixes ...string) bool {
		return slices.ContainsFunc(changed, func(key string) bool {
			return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, registry+p) })
		})
	}
	if touches("apiextensions.k8s.io/") {
		err = awaitKinds(ctx, r.config)
	}
	if err == nil && touches("validatingadmissionpolic", "mutatingadmissionpolic", "validatingwebhook", "mutatingwebhook") {
		err = awaitPolicies(ctx, r.kube)
	}
	if err == nil && touches("roles/", "rolebindings/", "clusterroles/", "clusterrolebindings/") {
		err = AwaitRights(ctx, r.config)
	}
	// A further pass removes the probes, and what a request of the last test has written late.
	for pass := 0; err == nil && len(changed) > 0; pass++ {
		if pass == maxPasses {
			return fmt.Errorf("something that the test has started still writes %q", changed)
		}
		changed, err = r.restore(ctx)
	}
	return err
}

// restore gives each key its initial value, and returns the keys that had another one. It waits until the API
// server's caches have the changes, because a list may come from there.
func (r *reusable) restore(ctx context.Context) (changed []string, err error) {
	now, err := r.gateway.list(ctx, true)
	if err != nil {
		return nil, err
	}
	keys := maps.Clone(now)
	maps.Copy(keys, r.initial)
	revisions := map[string]int64{} // by the path of a list
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		was, existed := r.initial[key]
		if was.Revision == now[key].Revision || isServersOwn(key) {
			continue
		}
		if was.Revision, err = r.gateway.write(ctx, key, was.Value); err != nil {
			return nil, err
		}
		if existed {
			r.initial[key] = was
		}
		for prefix, list := range r.lists {
			if strings.HasPrefix(key, registry+prefix) {
				revisions[list] = was.Revision
			}
		}
		changed = append(changed, key)
	}
	for list, revision := range revisions {
		err = errors.Join(err, r.awaitCache(ctx, list, revision))
	}
	return changed, err
}

func (r *reusable) awaitCache(ctx context.Context, list string, revision int64) error {
	return Await(ctx, checkLimit, "the cache of "+list+" is up to date", func(ctx context.Context) error {
		return r.kube.RESTClient().Get().AbsPath(list).Param("resourceVersion", fmt.Sprint(revision)).
			Param("fieldSelector", "metadata.name=none").MaxRetries(0).Do(ctx).Error()
	})
}

// remove ends the server, and deletes its files.
func (r *reusable) remove() error {
	if r.Server != nil {
		r.Close()
	}
	return os.RemoveAll(r.home)
}
