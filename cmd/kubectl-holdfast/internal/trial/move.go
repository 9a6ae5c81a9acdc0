package trial

import (
	"context"
	"encoding/json"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/probe"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// followPatience is how long a gateway may take to answer an address that has moved.
const followPatience = 20 * time.Second

// Move describes the move of an address to another node.
type Move struct {
	Address netip.Addr `json:"address"`
	Gateway netip.Addr `json:"gateway"`
	From    string     `json:"from"`
	To      string     `json:"to"`
	// Follows is set if the gateway has answered the new pod. Seconds counts from the start of the pod's program.
	Follows bool    `json:"follows"`
	Seconds float64 `json:"seconds"`
	// NotStarted says why the new pod has not run.
	NotStarted string `json:"notStarted,omitempty"`

	to Node
	// isUntried is set if NotStarted says nothing about the network.
	isUntried bool
}

// chooseMove returns a move between two nodes that have the same pool and gateway, or nil. The gateway has to answer
// pings, because only an answer shows which MAC address it sends to.
func chooseMove(seen []*observation) *Move {
	type place struct {
		pool    string
		gateway netip.Addr
	}
	first := map[place]*Move{}
	for _, o := range seen {
		for _, a := range o.addresses {
			if path, _ := o.pathTo(a.gateway); !path.Answers {
				continue
			}
			if m := first[place{a.pool, a.gateway}]; m != nil {
				m.To, m.to = o.node.Name, o.node
				return m
			}
			first[place{a.pool, a.gateway}] = &Move{Address: a.prefix.Addr(), Gateway: a.gateway, From: o.node.Name}
		}
	}
	return nil
}

// moveAddress starts a pod with the address of one that is gone. That pod pings the gateway from its start, and leaves
// the result in its status.
func (t *trial) moveAddress(ctx context.Context, m *Move) (*Move, error) {
	plan := probe.Plan{Token: t.id, Patience: followPatience, Targets: []probe.Target{{From: m.Address, To: m.Gateway, IsGateway: true}}}
	pod := t.newPod(m.to, roleProbe, "probe", "--plan", encode(plan), "--to", corev1.TerminationMessagePathDefault)
	pod.Annotations[selection.AddressesAnnotation] = encode(map[string][]netip.Addr{t.Interface: {m.Address}})
	if _, err := t.createPod(ctx, pod); err != nil {
		return nil, err
	}
	var result probe.Result
	failed, err := t.awaitPods(ctx, []string{pod.Name}, t.StartTimeout+followPatience, func(pod *corev1.Pod) bool {
		ended := terminationOf(pod)
		return ended != nil && json.Unmarshal([]byte(ended.Message), &result) == nil && len(result.Paths) == 1
	})
	if m.NotStarted, m.isUntried = failed[pod.Name].text, failed[pod.Name].isUnrelated; err != nil {
		return nil, err
	}
	if m.NotStarted == "" {
		m.Follows, m.Seconds = result.Paths[0].Answers, result.Paths[0].After.Seconds()
	}
	if len(t.Groups) > 1 { // The next group may need the address.
		err = t.deletePods(ctx, roleProbe)
	}
	return m, err
}
