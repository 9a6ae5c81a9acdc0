package integration

import (
	"fmt"
	"net/netip"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/lease"
)

// uniquePlays show that two pods never have the same address.
func uniquePlays() []play {
	return []play{
		{"AdoptedAutomaticPoolIsClosedToAnnotationsAndIPAMClaims", (*scene).adoptedPool},
		{"AgentThatWasDownLeasesAgainInADeletedBlock", (*scene).deletedBlock},
		{"PodThatDropsKubeVirtsLabelKeepsItsAddressToItself", (*scene).droppedLabel},
		{"ClaimDoesNotHideAPodFromTheSurvey", (*scene).claimBeforeSurvey},
		{"AnnotationDoesNotOutrankARunningPodInTheSurvey", (*scene).annotationBeforeSurvey},
	}
}

func (r *scene) deletedBlock() {
	one := r.node("one")
	pool := r.pool("p", r.addr(0, 1), 1)
	pod := r.pod(one, r.victim, "runs", nil)
	has := r.gets(one, pod, "eth0", pool)
	r.runs(pod, has)
	one.end()
	r.must(r.store.Kinds().IPBlocks().Delete(r.Context(), lease.Name(lease.BlockOf(has)), metav1.DeleteOptions{}))
	r.start(one)
	r.awaitLessee(has, one)
}

// Two plain pods play a machine that migrates. The first one then loses its label, and the second one ends.
func (r *scene) droppedLabel() {
	one, two := r.node("one"), r.node("two")
	pool := r.pool("shared", r.addr(0, 1), 2)
	source := r.pod(one, r.tenant, "source", nil, ofMachine("none"))
	has := r.gets(one, source, "eth0", pool)
	r.runs(source, has)
	target := r.pod(two, r.tenant, "target", nil, ofMachine("none"))
	if got := r.gets(two, target, "eth0", pool); got != has {
		r.Fatalf("the pods of one machine have %s and %s", has, got)
	}
	control := r.pod(two, r.tenant, "control", nil, ofMachine("control"))
	other := r.gets(two, control, "eth0", pool)
	r.patchPod(source, `{"metadata":{"labels":null}}`)
	r.ends(two, target, "eth0")
	r.ends(two, control, "eth0")
	r.awaitPin(other, "") // the collector has judged the block
	r.wantPin(has, "none")
	r.awaitLessee(has, one)
	if got := r.gets(two, r.pod(two, r.victim, "web", nil), "eth0", pool); got == has {
		r.Errorf("web gets %s, and source still runs with it", got)
	}
}

// A pod has its address from another IPAM, and a claim names the address too.
func (r *scene) claimBeforeSurvey() {
	addr, other := r.addr(0, 1), r.addr(1, 1)
	r.runs(r.pod(r.node("one"), r.victim, "old", nil), addr)
	r.pool("control", other, 1)
	r.claim(r.tenant, "early", "lan", addr)
	r.claim(r.tenant, "control", "lan", other)
	r.awaitPin(other, "control") // the controller knows both claims
	r.pool("taken-over", addr, 1)
	r.wantPin(addr, "old")
}

// Pods have their addresses from another IPAM. The annotations of a pod that never ran and of one that runs name them too.
func (r *scene) annotationBeforeSurvey() {
	one := r.node("one")
	first, second := r.addr(0, 1), r.addr(0, 2)
	r.runs(r.pod(one, r.victim, "first", nil), first)
	r.runs(r.pod(one, r.victim, "second", nil), second)
	r.pod(nil, r.tenant, "a-pending", telling("net", first))
	r.runs(r.pod(one, r.tenant, "a-running", telling("net", second)), r.ofAnotherIPAM())
	r.pool("taken-over", first, 2)
	r.wantPin(first, "first")
	r.wantPin(second, "second")
}

// telling returns the annotations of a pod that has each address on an interface of its own. The names of the interfaces
// are a prefix and a number.
func telling(prefix string, addrs ...netip.Addr) annotations {
	var networks, status []string
	for i, addr := range addrs {
		networks = append(networks, fmt.Sprint("lan@", prefix, i+1))
		status = append(status, fmt.Sprintf(`{"name":"lan","interface":"%s%d","ips":[%q]}`, prefix, i+1, addr))
	}
	return annotations{nadv1.NetworkAttachmentAnnot: strings.Join(networks, ","), nadv1.NetworkStatusAnnot: "[" + strings.Join(status, ",") + "]"}
}

// Spiderpool's automatic pools have no spec.namespaceName.
func (r *scene) adoptedPool() {
	annotated, claimed, own := r.addr(0, 1), r.addr(0, 2), r.addr(0, 3)
	r.runs(r.pod(r.node("one"), r.tenant, "forged", telling("net", annotated)), r.ofAnotherIPAM())
	web := &subnetdemand.Workload{APIVersion: "apps/v1", Kind: "Deployment", Namespace: r.victim, Name: "web"}
	pool := subnetdemand.NewPool(web, application.Use{Subnet: "lan", Interface: "eth0", IPVersion: 4})
	pool.Name, pool.Spec.NamespaceName = "adopted", nil
	pool.Spec.Subnet, pool.Spec.IPs = r.addr(0, 0).String()+"/24", v2beta1.Ranges{annotated.String() + "-" + own.String()}
	r.did(r.store.Kinds().IPPools().Create(r.Context(), pool, metav1.CreateOptions{}))
	r.surveyed(pool.Name)
	r.claim(r.tenant, "forged", "lan", claimed)
	r.claim(r.victim, "later", "lan", own)
	r.awaitPin(own, "later")
	r.wantPin(annotated, "")
	r.wantPin(claimed, "")
}
