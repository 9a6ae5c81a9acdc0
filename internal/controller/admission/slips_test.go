package admission_test

import (
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// slips edits the list of a StatefulSet whose two members have the addresses 1 and 2.
func (s *server) slips(t *testing.T, _ *server) {
	s.set(t, "default", "mq", window(0, 2))
	s.lease(t, "10.76.0.0", 0b110, pin("10.76.0.1", "default", "mq-0"), pin("10.76.0.2", "default", "mq-1"))
	for i := range 2 {
		apitest.Must[lease.Endpoint](t)(s.store.PutEndpoint(t.Context(), lease.Endpoint{
			Namespace: "default", Pod: fmt.Sprint("mq-", i), Node: s.node.Name, Sticky: true,
			Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: at(fmt.Sprint("10.76.0.", i+1))}},
		}))
	}
	mq := func(replicas int32, hosts ...int) *appsv1.StatefulSet {
		var list []string
		for _, host := range hosts {
			list = append(list, fmt.Sprintf(`"10.76.0.%d"`, host))
		}
		if len(list) == 0 {
			return newSet("default", "mq", "", window(0, replicas))
		}
		return newSet("default", "mq", `{"eth0": [`+strings.Join(list, ",")+`]}`, window(0, replicas))
	}
	const moves = "refused: "
	for _, test := range []struct {
		name       string
		was        metav1.Object
		is         *appsv1.StatefulSet
		kind, want string
	}{
		{"the first entry is dropped", mq(2, 1, 2, 3), mq(2, 2, 3), moves, "moves 10.76.0.2 from mq-1 to mq-0,"},
		{"an entry is put in front", mq(2, 1, 2), mq(3, 4, 1, 2), moves, "moves 10.76.0.1 from mq-0 to mq-1, 10.76.0.2 from mq-1 to mq-2,"},
		{"the list is sorted otherwise", mq(2, 1, 2), mq(2, 2, 1), moves, "give its member a spare address first"},
		{"a first list has the wrong order", mq(2), mq(2, 2, 1), moves, "10.76.0.1 from mq-0 to mq-1"},
		{"the StatefulSet is created over its running pods", nil, mq(2, 2, 1), moves, "10.76.0.1 from mq-0 to mq-1"},
		{"a first list has the present addresses", mq(2), mq(2, 1, 2), "accepted", ""},
		{"a slip is corrected", mq(2, 2, 1), mq(2, 1, 2), "accepted", ""},
		{"a member is added", mq(2, 1, 2), mq(3, 1, 2, 3), "accepted", ""},
		{"a member gets a spare address", mq(2, 1, 2), mq(2, 1, 4), "warned: ", "mq-1 loses 10.76.0.2 on eth0 at its next start, and gets 10.76.0.4"},
		{"its address goes on before it has restarted", mq(2, 1, 4), mq(2, 2, 4), moves, "10.76.0.2 from mq-1 to mq-0"},
		{"a member takes the address of one that is scaled away", mq(2, 1, 2), mq(1, 2), "warned: ", "mq-0 loses 10.76.0.1"},
		{"an address goes to an ordinal that does not run", mq(2, 1, 2), mq(2, 3, 2, 1), "warned: ", "mq-0 loses 10.76.0.1"},
	} {
		if got := review(t, s.handler, test.is, test.was); !strings.HasPrefix(got, test.kind) || !strings.Contains(got, test.want) {
			t.Errorf("%s: %s\nwant %s%s", test.name, got, test.kind, test.want)
		}
	}
}
