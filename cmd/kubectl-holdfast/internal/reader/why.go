package reader

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/lease"
)

// GetPod returns a pod.
func (r *Reader) GetPod(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	pod, err := r.kube.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	return pod, r.explain(fmt.Sprintf("pod %s in namespace %s", name, namespace), err)
}

// Why returns the objects that decide about the pools of pods, and the parts that are missing.
func (r *Reader) Why(ctx context.Context, pods []*corev1.Pod) (*why.Cluster, []string, error) {
	c := &why.Cluster{
		Pools: why.Pools{}, Free: map[string]int64{}, Claims: map[*corev1.Pod]why.Claims{},
		Namespaces: map[string]*metav1.PartialObjectMetadata{}, Networks: map[string]why.Network{},
	}
	l := newLoader(r)
	err := together(
		func() error { return l.pools(ctx) },
		func() error { return l.blocks(ctx, "") },
		func() error { return l.nodes(ctx, c, pods) },
		func() error { return l.settings(ctx, c) },
		func() error { return l.namespacesOf(ctx, c, pods) },
	)
	if err != nil {
		return nil, nil, err
	}
	for i := range l.stored {
		c.Pools[l.stored[i].Name] = &l.stored[i]
	}
	if l.found.Pools == nil {
		return nil, nil, &forbiddenError{"SpiderIPPools"}
	}
	for _, pool := range l.found.Pools {
		c.Free[pool.Name] = l.found.Free(pool)
	}
	for _, pod := range pods {
		c.Claims[pod] = l.claimsOf(ctx, pod)
	}
	err = l.networks(ctx, c, pods)
	return c, l.found.Hidden, err
}

// nodes reads the nodes on which the pods may run: a single one if they have it already.
func (l *loader) nodes(ctx context.Context, c *why.Cluster, pods []*corev1.Pod) error {
	o := metav1.ListOptions{}
	if len(pods) == 1 && pods[0].Spec.NodeName != "" {
		o.FieldSelector = "metadata.name=" + pods[0].Spec.NodeName
	}
	list, err := l.kube.Nodes().List(ctx, o)
	if err != nil {
		return l.hide("nodes, so the node rules of pools are not checked", err)
	}
	c.Nodes = list.Items
	return nil
}

// settings reads the agents' settings and the nodes' own network.
func (l *loader) settings(ctx context.Context, c *why.Cluster) error {
	c.Settings = why.DefaultSettings()
	files, namespace, err := l.files(ctx)
	if err != nil {
		l.note(fmt.Errorf("the usual settings are assumed: %w", err))
		return nil
	}
	c.Settings.InstallNamespace = namespace
	for _, file := range []string{"conf.yml", "settings.yml"} {
		if err := c.Settings.Read(files[file]); err != nil {
			l.note(err)
		}
	}
	for _, file := range []string{"cni.conflist", "default-network.conflist"} {
		if text, ok := files[file]; ok {
			if c.Networks[""], err = why.ParseNetwork("", text); err != nil {
				l.note(err)
			}
		}
	}
	return nil
}

// files returns the files of the chart's ConfigMaps, and the namespace of the agents.
func (r *Reader) files(ctx context.Context) (files map[string]string, namespace string, err error) {
	agents, err := r.Agents(ctx, "")
	if err != nil {
		return nil, "", err
	}
	namespace = usualNamespace
	for _, agent := range agents {
		namespace = agent.Namespace
	}
	list, err := r.kube.ConfigMaps(namespace).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=holdfast"})
	if err != nil {
		return nil, "", r.explain("the agents' settings", err)
	}
	files = map[string]string{}
	for _, stored := range list.Items {
		maps.Copy(files, stored.Data)
	}
	return files, namespace, nil
}

// namespacesOf reads the metadata of the pods' namespaces, which may name pools.
func (l *loader) namespacesOf(ctx context.Context, c *why.Cluster, pods []*corev1.Pod) error {
	for _, pod := range pods {
		if c.Namespaces[pod.Namespace] != nil {
			continue
		}
		stored, err := l.metadata.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).Get(ctx, pod.Namespace, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			stored, err = &metav1.PartialObjectMetadata{}, nil // it will be made with the pod
		}
		if err != nil {
			return l.hide("namespace "+pod.Namespace+", which may name pools", err)
		}
		c.Namespaces[pod.Namespace] = stored
	}
	return nil
}

// networks reads the NetworkAttachmentDefinitions of the pods' interfaces.
func (l *loader) networks(ctx context.Context, c *why.Cluster, pods []*corev1.Pod) error {
	var names []string
	for _, pod := range pods {
		interfaces, err := selection.Interfaces(pod)
		if err != nil {
			return err
		}
		for _, ifname := range interfaces {
			n := why.NetworkOf(pod, ifname, c.Settings.ClusterNetwork)
			if _, known := c.Networks[n]; n == "" && !known {
				l.note(fmt.Errorf("the pod names no network for %s, so that is in the cluster's default network: unless its IPAM plugin is spiderpool, pools do not apply", ifname))
			} else if n != "" {
				names = append(names, n)
			}
		}
	}
	slices.Sort(names)
	for _, full := range slices.Compact(names) {
		namespace, name, _ := strings.Cut(full, "/")
		stored, err := l.kube.Networks(namespace).Get(ctx, name, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			c.Networks[full] = why.Network{Name: full, Missing: true}
			continue
		case err != nil:
			if err := l.hide("NetworkAttachmentDefinition "+full, err); err != nil {
				return err
			}
			c.Networks[full] = why.Network{Name: full}
			continue
		}
		if c.Networks[full], err = why.ParseNetwork(full, stored.Spec.Config); err != nil {
			return err
		}
		if c.Networks[full].OfMaster {
			l.note(fmt.Errorf("network %s uses only pools of the subnets of the node's interface (match_master_subnet), which is not judged here", full))
		}
	}
	return nil
}

// Holders returns the other pod, the owner or the host that has each static address of an interface.
func (r *Reader) Holders(ctx context.Context, of *why.Interface) (map[netip.Addr]string, error) {
	holders := map[netip.Addr]string{}
	if of.Error != "" || len(of.Has) > 0 {
		return holders, nil
	}
	for _, addr := range of.Asks {
		found, err := r.Address(ctx, addr, of.Namespace)
		if err != nil {
			return nil, err
		}
		switch a := found.Of(addr)[0]; {
		case a.Namespace == of.Namespace && a.Pod == of.Pod:
		case a.State == inventory.Assigned, a.State == inventory.Starting:
			holders[addr] = "pod " + a.Namespace + "/" + a.Pod
		case a.State == inventory.Kept, a.State == inventory.Outside, a.State == inventory.OfNode:
			holders[addr] = a.KeptBy
		}
	}
	return holders, nil
}

// Has adds to the answers the addresses that the interfaces of a pod have, or that its name keeps.
func (r *Reader) Has(ctx context.Context, pod *corev1.Pod, answers []why.Interface) error {
	l := newLoader(r)
	err := together(
		func() error { return l.endpointsOf(ctx, pod.Namespace, pod.Name) },
		func() error { return l.ofMachines(ctx, []corev1.Pod{*pod}) },
		func() error { return l.pools(ctx) },
	)
	if err != nil {
		return err
	}
	add := func(a lease.EndpointAddress, pool string, kept bool) {
		for i := range answers {
			if answers[i].Name == a.Interface && answers[i].Pod == pod.Name {
				answers[i].Add(a.Addr, pool, kept)
			}
		}
	}
	known := false
	for _, e := range l.found.Endpoints {
		if !e.Sticky && e.PodUID != string(pod.UID) {
			continue
		}
		for _, a := range e.Addresses {
			if detail, err := cluster.DecodeDetail(a.Detail); err == nil {
				add(a, detail.Pool, e.Sticky)
				known = true
			}
		}
	}
	for _, c := range told(pod) {
		if pools := l.found.Offering(c.Addr); !known && len(pools) > 0 {
			add(lease.EndpointAddress{Interface: c.By.Interface, Addr: c.Addr}, pools[0], false)
		}
	}
	return nil
}
