//go:build e2e

//scenario:covers internal/controller/admission/slips.go

package e2e

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestAddressMovesToAnotherMemberOnlyByWayOfASpareOne(t *testing.T) {
	const static = "holdfast.dev/addresses"
	s := begin(t, "slips")
	s.statefulSet("db", 2, template("db", s.wholePool("p", "10.6.185.1-10.6.185.9"), func(t *corev1.PodTemplateSpec) {
		t.Annotations[static] = "10.6.185.1, 10.6.185.2, 10.6.185.3"
	}))
	first := s.ready("db", 2)
	edit := func(list string) error {
		return s.kubectl("", "patch", "statefulset", "db", "--patch", fmt.Sprintf(`{"spec": {"template": {"metadata": {"annotations": {%q: %q}}}}}`, static, list))
	}

	for _, slip := range []string{"10.6.185.2, 10.6.185.3", "10.6.185.2, 10.6.185.1"} {
		if err := edit(slip); err == nil || !strings.Contains(err.Error(), "from db-1 to db-0") {
			t.Fatalf("the list %s is not refused for the address that it moves: %v", slip, err)
		}
	}
	s.undisturbed(first, s.ready("db", 2))

	s.must(edit("10.6.185.1, 10.6.185.3"))
	second := s.ready("db", 2, first...)
	s.must(edit("10.6.185.2, 10.6.185.3"))
	if got := addresses(s.ready("db", 2, second...)); got["db-0"].String() != "10.6.185.2" || got["db-1"].String() != "10.6.185.3" {
		t.Errorf("the members have %v", got)
	}
}
