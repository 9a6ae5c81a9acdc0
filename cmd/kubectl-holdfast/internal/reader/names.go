package reader

import (
	"cmp"
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// KindsWithObjectNamed returns which of the kinds "pod", "pool" and "node" have an object with the given
// name. A deleted pod counts too if addresses are kept for its name.
func (r *Reader) KindsWithObjectNamed(ctx context.Context, namespace, name string) (kinds []string, err error) {
	byName := metav1.ListOptions{FieldSelector: "metadata.name=" + name}
	exists := map[string]bool{}
	found := func(kind, what string, list runtime.Object, err error) error {
		if err != nil {
			if err := r.explainAPIError(what, err); !isForbidden(err) {
				return err
			}
			return nil
		}
		exists[kind] = exists[kind] || meta.LenList(list) > 0
		return nil
	}
	pods, errPods := r.kube.Pods(namespace).List(ctx, byName)
	endpoints, errEndpoints := r.kinds.Endpoints(namespace).List(ctx, byName)
	pools, errPools := r.kinds.IPPools().List(ctx, byName)
	nodes, errNodes := r.kube.Nodes().List(ctx, byName)
	err = cmp.Or(
		found("pod", "pods", pods, errPods), found("pod", "SpiderEndpoints", endpoints, errEndpoints),
		found("pool", "pools", pools, errPools), found("node", "nodes", nodes, errNodes),
	)
	for _, kind := range []string{"pod", "pool", "node"} {
		if exists[kind] {
			kinds = append(kinds, kind)
		}
	}
	return kinds, err
}

// ListObjectNames returns the names of all objects of a kind: pod, pool, subnet, node or namespace. It returns none
// if they cannot be read.
func (r *Reader) ListObjectNames(ctx context.Context, kind, namespace string) (names []string) {
	var list runtime.Object
	var err error
	switch kind {
	case "pod":
		list, err = r.kube.Pods(namespace).List(ctx, metav1.ListOptions{})
	case "pool":
		list, err = r.kinds.IPPools().List(ctx, metav1.ListOptions{})
	case "subnet":
		list, err = r.kinds.Subnets().List(ctx, metav1.ListOptions{})
	case "node":
		list, err = r.kube.Nodes().List(ctx, metav1.ListOptions{})
	case "namespace":
		list, err = r.metadata.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).List(ctx, metav1.ListOptions{})
	}
	if err != nil || list == nil {
		return nil
	}
	_ = meta.EachListItem(list, func(o runtime.Object) error {
		if m, err := meta.Accessor(o); err == nil {
			names = append(names, m.GetName())
		}
		return nil
	})
	return names
}
