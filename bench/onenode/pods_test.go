package onenode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// podKind is a way in which a workload gets its addresses.
type podKind struct {
	name string
	// isSet is set for the pods of a StatefulSet, and returns if they are timed when they are recreated.
	isSet, returns bool
	// isMachine is set if each pod runs a virtual machine.
	isMachine bool
	// prepare creates what the workload needs in a subnet, and returns its annotations.
	prepare func(l *lab, name string, subnet netip.Prefix) map[string]string
}

// BenchmarkKindsOfPods times the agent's part in ADD and DEL, one call at a time, for a workload of 20 and of 200 pods
// on one node. As in a cluster, each pod is bound a moment before its ADD. The figures are of the last ten pods. The
// earlier ones ask as soon as they are bound, so the agent has done nothing ahead: their figure is called unprepared.
func BenchmarkKindsOfPods(b *testing.B) {
	kinds := []podKind{
		{name: "stateless", prepare: (*lab).ownPool},
		{name: "statefulset", isSet: true, prepare: (*lab).ownPool},
		{name: "statefulset-again", isSet: true, returns: true, prepare: (*lab).ownPool},
		{name: "static", isSet: true, prepare: (*lab).staticAddresses},
		{name: "automatic-pool", isSet: true, prepare: (*lab).subnet},
		{name: "per-node", prepare: (*lab).poolInParts},
		{name: "machine", isMachine: true, prepare: (*lab).machines},
	}
	for _, pods := range []int{20, 200} {
		b.Run(fmt.Sprint("pods=", pods), func(b *testing.B) {
			l := &lab{B: b, pods: pods, enforces: true}
			l.open()
			l.did(l.CreateNode(b.Context(), "real"))
			l.start()
			for i, kind := range kinds {
				b.Run(kind.name, func(b *testing.B) {
					own := *l
					own.B = b
					own.measureKind(kind, netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", 100+i)))
				})
			}
		})
	}
}

func rangeIn(subnet netip.Prefix) v2beta1.Ranges {
	network := strings.TrimSuffix(subnet.Addr().String(), "0.0")
	return v2beta1.Ranges{network + "1.1-" + network + "4.254"}
}

func (l *lab) pool(name string, spec v2beta1.IPPoolSpec) map[string]string {
	l.did(apitest.CreatePool(l.Context(), l.Kinds, name, spec))
	return map[string]string{"ipam.spidernet.io/ippool": fmt.Sprintf(`{"ipv4":[%q]}`, name)}
}

func (l *lab) ownPool(name string, subnet netip.Prefix) map[string]string {
	return l.pool(name, v2beta1.IPPoolSpec{Subnet: subnet.String(), IPs: rangeIn(subnet)})
}

func (l *lab) poolInParts(name string, subnet netip.Prefix) map[string]string {
	return l.pool(name, v2beta1.IPPoolSpec{Subnet: subnet.String(), PerNode: &v2beta1.PerNode{PrefixLength: 22}})
}

func (l *lab) staticAddresses(name string, subnet netip.Prefix) map[string]string {
	annotations := l.ownPool(name, subnet)
	var list []string
	for i := range l.pods {
		list = append(list, fmt.Sprintf("%s2.%d", strings.TrimSuffix(subnet.Addr().String(), "0.0"), 1+i))
	}
	annotations["holdfast.dev/addresses"] = strings.Join(list, ",")
	return annotations
}

func (l *lab) subnet(name string, subnet netip.Prefix) map[string]string {
	l.did(l.Kinds.Subnets().Create(l.Context(), &v2beta1.SpiderSubnet{Name: name, Spec: v2beta1.SubnetSpec{Subnet: subnet.String(), IPs: rangeIn(subnet)}}, metav1.CreateOptions{}))
	return map[string]string{"ipam.spidernet.io/subnet": fmt.Sprintf(`{"ipv4":[%q]}`, name)}
}

func (l *lab) machines(name string, subnet netip.Prefix) map[string]string {
	fleet := apitest.NewFleet(l, l.server.Config())
	for i := range l.pods {
		l.did(nil, fleet.Object(l.Context(), identity.KubeVirtGroup, identity.KindMachine, fmt.Sprint(name, "-", i), "{}"))
	}
	return l.ownPool(name, subnet)
}

func (l *lab) measureKind(kind podKind, subnet netip.Prefix) {
	const timed, kubeletsTime = 10, 100 * time.Millisecond
	ctx, agent := l.Context(), &cni.Client{Socket: filepath.Join(l.dir, "s"), Patience: time.Minute}
	template := driver.Pod{Node: "real", IsMachine: kind.isMachine, Annotations: kind.prepare(l, kind.name, subnet)}
	if kind.isSet {
		template.Set, template.SetUID = kind.name, apitest.Must[string](l)(l.CreateSet(ctx, kind.name, l.pods))
		patch := apitest.Must[[]byte](l)(json.Marshal(template.Annotations))
		l.did(l.Kube.AppsV1().StatefulSets(driver.Namespace).Patch(ctx, kind.name, types.MergePatchType,
			fmt.Appendf(nil, `{"spec":{"template":{"metadata":{"annotations":%s}}}}`, patch), metav1.PatchOptions{}))
	}
	sandboxes, times := make([]cni.Attachment, l.pods), map[string][]time.Duration{}
	netnsOf := func(i int) string { return filepath.Join(l.dir, "netns", sandboxes[i].ContainerID) }
	// call repeats a request until it succeeds, as a kubelet does, and times all attempts together.
	call := func(verb string, request func(context.Context) error) {
		began := time.Now()
		l.did(nil, apitest.Await(ctx, time.Minute, verb, request))
		times[verb] = append(times[verb], time.Since(began))
	}
	start := func(i int) {
		template.Name = fmt.Sprint(kind.name, "-", i)
		uid := apitest.Must[string](l)(l.CreatePod(ctx, template))
		sandboxes[i] = cni.Attachment{ContainerID: uid, Interface: "eth0", Pod: cni.Pod{Namespace: driver.Namespace, Name: template.Name, UID: uid}}
		l.did(nil, os.WriteFile(netnsOf(i), nil, 0o600))
		if i >= l.pods-timed {
			time.Sleep(kubeletsTime)
		}
		call("add", func(ctx context.Context) error {
			_, err := agent.Add(ctx, cni.AddRequest{Attachment: sandboxes[i], Network: "lan", Plugin: "macvlan", Netns: netnsOf(i)})
			return err
		})
	}
	end := func(i int) {
		l.did(nil, l.TerminatePod(ctx, sandboxes[i].Pod.Name))
		call("del", func(ctx context.Context) error { return agent.Del(ctx, cni.DelRequest{Attachment: sandboxes[i]}) })
		l.did(nil, errors.Join(os.Remove(netnsOf(i)), l.RemovePod(ctx, sandboxes[i].Pod.Name)))
	}
	for i := range l.pods {
		start(i)
	}
	for i := l.pods - timed; i < l.pods; i++ {
		if end(i); kind.returns {
			start(i)
		}
	}
	l.ReportMetric(0, "ns/op")
	burst := slices.Sorted(slices.Values(times["add"][:l.pods-timed]))
	l.ReportMetric(burst[len(burst)/2].Seconds()*1000, "add-unprepared-median-ms")
	for verb, all := range times {
		last := slices.Sorted(slices.Values(all[len(all)-timed:]))
		l.ReportMetric(last[timed/2].Seconds()*1000, verb+"-median-ms")
		l.ReportMetric(last[timed-1].Seconds()*1000, verb+"-max-ms")
	}
	for i := range l.pods {
		if i < l.pods-timed || kind.returns {
			end(i)
		}
	}
}
