package reader

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// unknownUID stands for the UID of a workload that does not exist yet. It becomes the end of a pool's name.
const unknownUID = "xxxxx"

func namespacesNamingSubnets(pods []*corev1.Pod) (namespaces []string) {
	for _, pod := range pods {
		if application.SubnetAnnotationKey(pod.Annotations) != "" && !slices.Contains(namespaces, pod.Namespace) {
			namespaces = append(namespaces, pod.Namespace)
		}
	}
	return namespaces
}

// loadSubnetsOfPods reads what explains the automatic pools of the pods. It makes no request unless a pod names a
// subnet.
func (l *addressRecordsLoader) loadSubnetsOfPods(ctx context.Context, c *why.PoolChoiceInputs, pods []*corev1.Pod) (err error) {
	namespaces := namespacesNamingSubnets(pods)
	if len(namespaces) == 0 || c.Settings.NoAutomaticPools {
		return nil
	}
	v := l.loadSettings(ctx).newSubnetView()
	if v.Subnets, err = l.listSubnets(ctx); isForbidden(err) {
		l.addWarning(err)
		return nil
	} else if err != nil {
		return err
	}
	v.Pools = c.Pools
	return l.completeSubnetView(ctx, c, v, namespaces)
}

// completeSubnetView reads the applications of the subnets, and makes the view a part of c.
func (l *addressRecordsLoader) completeSubnetView(ctx context.Context, c *why.PoolChoiceInputs, v *subnetview.Cluster, namespaces []string) error {
	c.Subnets = v
	err := l.loadUseOfSubnets(ctx, v, true, namespaces...)
	for name, namespace := range c.Namespaces {
		c.Subnets.NamespaceLabels[name] = namespace.Labels
	}
	return err
}

// applySubnets adds the subnets of the files, and refuses the objects that would conflict with a subnet. It then
// changes the automatic pools as the controller would. c must have the pools and namespaces of the files.
func (l *addressRecordsLoader) applySubnets(ctx context.Context, c *why.PoolChoiceInputs, pods []*corev1.Pod) (err error) {
	v, namespaces := l.loadSettings(ctx).newSubnetView(), namespacesNamingSubnets(pods)
	_, subnets := manifest.Accepted[*v2beta1.SpiderSubnet](l.files)
	pools, _ := manifest.Accepted[*v2beta1.SpiderIPPool](l.files)
	if !v.Settings.EnableSubnets || len(subnets)+len(pools)+len(namespaces) == 0 {
		return nil
	}
	v.Subnets, err = l.listSubnets(ctx)
	isHidden := isForbidden(err)
	if err != nil && !isHidden {
		return err
	}
	if isHidden && len(subnets)+len(namespaces) > 0 {
		l.addWarning(err)
	}
	v.Pools = byName(l.found.StoredPools)
	earlier := v.Conflicts()
	for _, subnet := range subnets {
		v.Subnets[subnet.Name] = subnet
	}
	v.Pools = c.Pools
	l.refuseNewConflicts(v.Conflicts(), earlier)
	if len(namespaces) == 0 || c.Settings.NoAutomaticPools || isHidden {
		return nil
	}
	if err := l.completeSubnetView(ctx, c, v, namespaces); err != nil || l.files.IsStored {
		return err
	}
	_, reservations := manifest.Accepted[*v2beta1.SpiderReservedIP](l.files)
	v.Records.Reserved = append(slices.DeleteFunc(v.Records.Reserved, func(stored *v2beta1.SpiderReservedIP) bool {
		return l.files.Find(spiderKind("SpiderReservedIP"), "", stored.Name) != nil
	}), reservations...)
	v.Records.Endpoints = withRequests(v.Records.Endpoints, l.files.Endpoints(), v.Now)
	return l.predictAutomaticPools(c)
}

// withRequests adds the endpoints of the files that the cluster lacks.
func withRequests(stored []*holder.Endpoint, ofFiles []*v2beta1.SpiderEndpoint, now time.Time) []*holder.Endpoint {
	exists := map[string]bool{}
	for _, e := range stored {
		exists[e.Namespace+"/"+e.Name] = true
	}
	for _, e := range ofFiles {
		if !exists[e.Namespace+"/"+e.Name] {
			created := metav1.ObjectMeta{Namespace: e.Namespace, Name: e.Name, CreationTimestamp: metav1.NewTime(now)}
			stored = append(stored, holder.NewEndpoint(&v2beta1.SpiderEndpoint{ObjectMeta: created, Spec: e.Spec}))
		}
	}
	return stored
}

func spiderKind(kind string) schema.GroupKind {
	return v2beta1.GroupVersion().WithKind(kind).GroupKind()
}

// refuseNewConflicts refuses an object of the files for each conflict that the cluster does not have already.
func (l *addressRecordsLoader) refuseNewConflicts(conflicts, earlier map[subnetview.Parties]string) {
	byText := func(x, y subnetview.Parties) int { return cmp.Compare(conflicts[x], conflicts[y]) }
	for _, p := range slices.SortedFunc(maps.Keys(conflicts), byText) {
		subnets := spiderKind("SpiderSubnet")
		o := cmp.Or(l.files.Find(spiderKind("SpiderIPPool"), "", p.Pool), l.files.Find(subnets, "", p.Subnet), l.files.Find(subnets, "", p.OtherSubnet))
		if o != nil && earlier[p] == "" {
			o.Refuse("%s: correct the addresses", conflicts[p])
		}
	}
}

// nextCreationTime returns a time at which a new workload is younger than all stored ones, because the plan serves
// the oldest first. Stored times have whole seconds, and come from another clock than now.
func nextCreationTime(now time.Time, stored map[application.ID]*subnetdemand.Workload) time.Time {
	for _, w := range stored {
		if later := w.CreationTimestamp.Add(time.Second); later.After(now) {
			now = later
		}
	}
	return now
}

// predictAutomaticPools adds the workloads of the files to the view, and applies the controller's plans to the
// pools. Each pool of these workloads that is created or grows gets a note.
func (l *addressRecordsLoader) predictAutomaticPools(c *why.PoolChoiceInputs) error {
	v, inFiles := c.Subnets, map[application.ID]bool{}
	objects, _ := manifest.Accepted[metav1.Object](l.files)
	created := nextCreationTime(v.Now, v.Workloads)
	for _, o := range objects {
		w := o.Workload()
		if w == nil {
			continue
		}
		id := application.NewID(o.Kind.GroupVersion().String(), w.Kind, w.Namespace, w.Name)
		kind, ok := v.Settings.KindOf(id)
		if !ok {
			continue
		}
		object, err := o.Unstructured()
		if err != nil {
			return err
		}
		object.SetName(w.Name)
		object.SetNamespace(w.Namespace)
		object.SetUID(unknownUID)
		object.SetCreationTimestamp(metav1.NewTime(created))
		if stored := v.Workloads[id]; stored != nil {
			object.SetUID(stored.UID)
			object.SetCreationTimestamp(stored.CreationTimestamp)
		}
		if w.Kind == "DaemonSet" {
			if err := unstructured.SetNestedField(object.Object, c.CountCandidateNodes(w.Pods[0]), "status", "desiredNumberScheduled"); err != nil {
				return err
			}
		}
		v.Workloads[id], inFiles[id] = subnetdemand.Decode(kind, object), true
		inFiles[v.Workloads[id].Parent] = true
	}
	needsController := false
	for _, change := range v.ApplyPlans() {
		name := cmp.Or(change.Is, change.Was).Name
		l.found.Pools = slices.DeleteFunc(l.found.Pools, func(p view.Pool) bool { return p.Name == name })
		if change.Is == nil {
			continue
		}
		if pool, err := view.NewPool(change.Is); err == nil {
			l.found.Pools = append(l.found.Pools, pool)
		}
		if len(change.Added) > 0 && inFiles[application.KeyOfPool(change.Is).Application] {
			l.files.Notes, needsController = append(l.files.Notes, "the controller would "+subnetview.DescribeGrowth(&change)), true
		}
	}
	if needsController && v.NoController {
		l.files.Notes = append(l.files.Notes, "pods would wait for these addresses, because "+v.AdviceOnController())
	}
	return nil
}
