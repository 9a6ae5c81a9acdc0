package takeover

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// Cluster is what a cluster's API server has that the change of the manager concerns.
type Cluster struct {
	// Version is the API server's, such as v1.37.2.
	Version   string
	Pools     []v2beta1.SpiderIPPool
	Networks  []v2beta1.SpiderMultusConfig
	Endpoints []v2beta1.SpiderEndpoint
	Pods      []corev1.Pod
	// Subnets are the names of the SpiderSubnets.
	Subnets []string
	// Blocks is the number of IPBlocks.
	Blocks int
	// Templates are the pods that exist or will be made, as their applications describe them.
	Templates []Template
	// Spiderpool and Holdfast are the releases that are installed.
	Spiderpool, Holdfast []Release
	// Multus are the DaemonSets of neither that seem to install Multus.
	Multus []string
	// Definitions are the installed CustomResourceDefinitions of Spiderpool's and Holdfast's
	// groups, by name.
	Definitions map[string]map[string]any
	// Unread are the reads that failed.
	Unread []string
}

// Template has the annotations of pods.
type Template struct {
	// Object is the application, or the namespace, that has them.
	Object      string
	Annotations map[string]string
}

// Release is an installation by Helm.
type Release struct {
	Namespace, Name string
	Uninstall       Uninstall
}

// Uninstall is what `helm uninstall` does to the pools of a release, and to all that goes with
// them.
type Uninstall int

const (
	// Unknown is that of a release without a record that could be read.
	Unknown Uninstall = iota
	// Keeps leaves the pools.
	Keeps
	// Deletes runs a job that deletes them.
	Deletes
)

func resource(group, version, name string) schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: group, Version: version, Resource: name}
}

func ofSpiderpool(name string) schema.GroupVersionResource {
	return v2beta1.GroupVersion().WithResource(name)
}

// definitions is the resource of CustomResourceDefinitions.
func definitions() schema.GroupVersionResource {
	return resource("apiextensions.k8s.io", "v1", "customresourcedefinitions")
}

// reader fills a Cluster.
type reader struct {
	client dynamic.Interface
	found  *Cluster
}

// Read reads the cluster behind config. It returns an error only if the API server does not
// answer at all; other failures are in Unread.
func Read(ctx context.Context, config *rest.Config) (*Cluster, error) {
	api, err := cluster.New(config, nil)
	if err != nil {
		return nil, err
	}
	var version version.Info
	answer, err := api.Kube().REST().Get().AbsPath("/version").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(answer, &version)
	}
	if err != nil {
		return nil, fmt.Errorf("ask the API server at %s for its version: %w", config.Host, err)
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	r := reader{client: client, found: &Cluster{Version: version.GitVersion, Definitions: map[string]map[string]any{}}}
	r.kinds(ctx)
	r.applications(ctx)
	for i := range r.found.Spiderpool {
		r.hooks(ctx, &r.found.Spiderpool[i])
	}
	return r.found, nil
}

// each calls f for all objects of a resource, converted to T. A resource that the API server
// does not have has no objects.
func each[T any](ctx context.Context, r *reader, of schema.GroupVersionResource, f func(*T)) {
	err := kube.Each(ctx, r.client.Resource(of).List, metav1.ListOptions{}, func(item *unstructured.Unstructured) {
		into := new(T)
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(item.Object, into); err != nil {
			r.found.Unread = append(r.found.Unread, fmt.Sprintf("decode %s %s/%s: %v", item.GetKind(), item.GetNamespace(), item.GetName(), err))
			return
		}
		f(into)
	})
	if err != nil && !apierrors.IsNotFound(err) {
		r.found.Unread = append(r.found.Unread, fmt.Sprintf("list %s: %v", of.GroupResource(), err))
	}
}

// kinds reads the objects of Spiderpool and Holdfast, and the definitions of their kinds.
func (r *reader) kinds(ctx context.Context) {
	c := r.found
	each(ctx, r, ofSpiderpool("spiderippools"), func(p *v2beta1.SpiderIPPool) { c.Pools = append(c.Pools, *p) })
	each(ctx, r, ofSpiderpool("spidermultusconfigs"), func(n *v2beta1.SpiderMultusConfig) { c.Networks = append(c.Networks, *n) })
	each(ctx, r, ofSpiderpool("spiderendpoints"), func(e *v2beta1.SpiderEndpoint) { c.Endpoints = append(c.Endpoints, *e) })
	each(ctx, r, ofSpiderpool("spidersubnets"), func(s *metav1.PartialObjectMetadata) { c.Subnets = append(c.Subnets, s.Name) })
	each(ctx, r, resource("holdfast.dev", "v1alpha1", "ipblocks"), func(*metav1.PartialObjectMetadata) { c.Blocks++ })
	each(ctx, r, definitions(), func(d *definition) {
		if group, _ := d.Spec["group"].(string); group == v2beta1.GroupVersion().Group || group == "holdfast.dev" {
			c.Definitions[d.Name] = d.Spec
		}
	})
}

// definition is a CustomResourceDefinition.
type definition struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              map[string]any `json:"spec"`
}

// applications reads pods and everything that makes pods.
func (r *reader) applications(ctx context.Context) {
	c := r.found
	add := func(kind string, o *metav1.ObjectMeta, t *corev1.PodTemplateSpec) {
		if metav1.GetControllerOf(o) == nil {
			c.Templates = append(c.Templates, Template{Object: kind + " " + o.Namespace + "/" + o.Name, Annotations: t.Annotations})
		}
	}
	each(ctx, r, resource("", "v1", "pods"), func(p *corev1.Pod) {
		c.Pods = append(c.Pods, *p)
		owner := metav1.GetControllerOf(p)
		if owner == nil || !slices.Contains([]string{"ReplicaSet", "StatefulSet", "DaemonSet", "Job"}, owner.Kind) {
			c.Templates = append(c.Templates, Template{Object: "Pod " + p.Namespace + "/" + p.Name, Annotations: p.Annotations})
		}
	})
	each(ctx, r, resource("", "v1", "namespaces"), func(n *corev1.Namespace) {
		c.Templates = append(c.Templates, Template{Object: "Namespace " + n.Name, Annotations: n.Annotations})
	})
	each(ctx, r, resource("apps", "v1", "deployments"), func(d *appsv1.Deployment) {
		add("Deployment", &d.ObjectMeta, &d.Spec.Template)
		c.release(&d.ObjectMeta)
	})
	each(ctx, r, resource("apps", "v1", "daemonsets"), func(d *appsv1.DaemonSet) {
		add("DaemonSet", &d.ObjectMeta, &d.Spec.Template)
		if !c.release(&d.ObjectMeta) && installsMultus(&d.Spec.Template.Spec) {
			c.Multus = append(c.Multus, d.Namespace+"/"+d.Name)
		}
	})
	each(ctx, r, resource("apps", "v1", "replicasets"), func(s *appsv1.ReplicaSet) { add("ReplicaSet", &s.ObjectMeta, &s.Spec.Template) })
	each(ctx, r, resource("apps", "v1", "statefulsets"), func(s *appsv1.StatefulSet) { add("StatefulSet", &s.ObjectMeta, &s.Spec.Template) })
	each(ctx, r, resource("batch", "v1", "jobs"), func(j *batchv1.Job) { add("Job", &j.ObjectMeta, &j.Spec.Template) })
	each(ctx, r, resource("batch", "v1", "cronjobs"), func(j *batchv1.CronJob) { add("CronJob", &j.ObjectMeta, &j.Spec.JobTemplate.Spec.Template) })
}

// release adds the release that an object belongs to, if it is one of Spiderpool or Holdfast.
func (c *Cluster) release(o *metav1.ObjectMeta) (added bool) {
	chart := o.Labels["helm.sh/chart"]
	of := Release{Namespace: o.Namespace, Name: o.Labels["app.kubernetes.io/instance"]}
	for prefix, releases := range map[string]*[]Release{"spiderpool-": &c.Spiderpool, "holdfast-": &c.Holdfast} {
		if !strings.HasPrefix(chart, prefix) {
			continue
		}
		if !slices.Contains(*releases, of) {
			*releases = append(*releases, of)
		}
		return true
	}
	return false
}

func installsMultus(pod *corev1.PodSpec) bool {
	return slices.ContainsFunc(slices.Concat(pod.InitContainers, pod.Containers), func(c corev1.Container) bool {
		return strings.Contains(c.Image, "multus")
	})
}

// revision is as much of a release as Helm records of each of its revisions.
type revision struct {
	Namespace string `json:"namespace"`
	Version   int    `json:"version"`
	Hooks     []struct {
		Events []string `json:"events"`
	} `json:"hooks"`
}

// hooks finds out what `helm uninstall` does to the pools. It runs the hooks of a release's
// newest revision, also of one that has failed.
func (r *reader) hooks(ctx context.Context, of *Release) {
	newest, err := r.newestRevision(ctx, of)
	if err != nil {
		r.found.Unread = append(r.found.Unread, fmt.Sprintf("read Helm's record of the release %s/%s: %v", of.Namespace, of.Name, err))
		return
	}
	if newest == nil {
		return
	}
	of.Uninstall = Keeps
	for _, h := range newest.Hooks {
		if slices.Contains(h.Events, "pre-delete") {
			of.Uninstall = Deletes
		}
	}
}

// newestRevision returns nil if the API server has no record of the release. Helm keeps a Secret
// or a ConfigMap for each revision in the release's namespace, and Flux in a namespace of its
// own.
func (r *reader) newestRevision(ctx context.Context, of *Release) (newest *revision, err error) {
	for _, namespace := range []string{of.Namespace, metav1.NamespaceAll} {
		for _, kind := range []string{"secrets", "configmaps"} {
			list := r.client.Resource(resource("", "v1", kind)).Namespace(namespace).List
			var unreadable error
			err := kube.Each(ctx, list, metav1.ListOptions{LabelSelector: "owner=helm,name=" + of.Name}, func(item *unstructured.Unstructured) {
				found, err := decodeRevision(item)
				if err != nil {
					unreadable = fmt.Errorf("%s %s/%s: %w", item.GetKind(), item.GetNamespace(), item.GetName(), err)
				} else if found.Namespace == of.Namespace && (newest == nil || found.Version > newest.Version) {
					newest = found
				}
			})
			if err := errors.Join(err, unreadable); err != nil {
				return nil, err
			}
		}
		if newest != nil {
			break
		}
	}
	return newest, nil
}

// decodeRevision reads the JSON that Helm has compressed and encoded. The API server encodes
// Secrets once more.
func decodeRevision(item *unstructured.Unstructured) (*revision, error) {
	text, _, err := unstructured.NestedString(item.Object, "data", "release")
	if err != nil {
		return nil, err
	}
	stored := []byte(text)
	if item.GetKind() == "Secret" {
		if stored, err = base64.StdEncoding.DecodeString(text); err != nil {
			return nil, err
		}
	}
	packed, err := base64.StdEncoding.DecodeString(string(stored))
	if err != nil {
		return nil, err
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	found := new(revision)
	return found, json.NewDecoder(unpacked).Decode(found)
}
