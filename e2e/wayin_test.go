//go:build e2e

//scenario:covers cmd/kubectl-holdfast/internal/trial/wayin.go
//scenario:takes 70s

package e2e

import "testing"

func TestTrialFindsAVLANThatTheNodesCannotReach(t *testing.T) {
	r := newRack(begin(t, "way-in"))
	a, b := r.nodes[0], r.nodes[1]
	r.shell(`docker exec "$1" ip address flush dev lan0`, a)
	r.tries("rack --node "+a+","+b, 1, row(a, "ok ok ok ok 1500 FAILS ok"),
		"On "+a+".*a Service does not answer", `Ask the network team: route between the nodes and 10\.78\.73\.0/24`)
}
