package selection

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

func TestHelpersOfAnOperatorLeaveItsAddressesToTheInstances(t *testing.T) {
	const list, others = "10.6.5.1, 10.6.5.2, 10.6.5.3", "[10.6.5.4-10.6.5.9] of five"
	for _, test := range []struct{ what, pod, owner, static, keep, want string }{
		{"a Job", "pg-1-initdb-x7k2p", "Job", list, "", others},
		{"a Job whose suffix has only digits", "pg-1-initdb-24567", "Job", list, "", others},
		{"a pooler", "pooler-5d4f-24567", "ReplicaSet", list, "true", others},
		{"the model of a Deployment's pod", "pooler-1", "Deployment", list, "", others},
		{"a bare hook", "pg-test-connection", "", list, "", others},
		{"an operator's pod without a number", "pg-backup", "Cluster", list, "", others},
		{"a Job beside the only instance", "pg-1-initdb-x7k2p", "Job", "10.6.5.1", "true", "[10.6.5.2-10.6.5.9] of five"},
		{"a Job with its own address", "import-x7k2p", "Job", "10.6.5.1", "", "10.6.5.1 of five"},
		{"a Deployment with its own address", "web-5d4f-x7k2p", "ReplicaSet", "10.6.5.1", "true", "10.6.5.1 of five"},
		{"an instance", "pg-1", "Cluster", list, "true", "10.6.5.2 of five"},
		{"an instance that has lost its owner", "pg-1", "", list, "true", "only pods with an owner and an ordinal"},
		{"a machine", "virt-launcher-vm-x7k2p", identity.KindMachine, list, "", "only pods with an owner and an ordinal"},
		{"a Job whose pool has no further address", "pg-1-initdb-x7k2p", "Job", "10.6.6.1, 10.6.6.2", "", "pool tight has only the addresses that annotation"},
	} {
		in := newInput(t, pool4("five", withRange("10.6.5.1-10.6.5.9")), pool4("tight", withRange("10.6.6.1-10.6.6.2")))
		ofSet(in.Pod, test.pod)
		if in.Pod.OwnerReferences[0].Kind = test.owner; test.owner == "" {
			in.Pod.OwnerReferences = nil
		}
		in.Pod.Labels = map[string]string{"app": "pg"}
		in.Pod.Annotations[AddressesAnnotation], in.Pod.Annotations[identity.KeepAnnotation] = test.static, test.keep
		got := selected(in)
		if s, err := Select(in); err == nil && len(s.Chosen) == 0 {
			all, _ := s.IPv4[0].Spec.Addresses()
			got = fmt.Sprint(v2beta1.FormatRanges(Narrow(&in, s.IPv4[0], all))) + got
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s\nwant %s", test.what, got, test.want)
		}
	}
}

func TestHelperTakesThePoolsThatAreNamedForIt(t *testing.T) {
	in := newInput(t, pool4("five", withRange("10.6.5.1-10.6.5.9")), pool4("jobs", withRange("10.6.6.1-10.6.6.9")))
	in.Pod.Name = "hook"
	in.Pod.Annotations[AddressesAnnotation], in.DefaultIPv4 = "10.6.5.1, 10.6.5.2", []string{"jobs"}
	if got := selected(in); got != " of jobs/" {
		t.Error(got)
	}
}
