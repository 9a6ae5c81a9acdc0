package sim

import (
	"context"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
)

// The chart's admission policies judge the writes of the agents, as the API server does. They have
// to allow each of them, with three exceptions. No address may be lost by them:
//
//   - The token of an agent names a Node for up to ten minutes after the Node was replaced. Its
//     writes are refused in that time.
//   - Agents accept one new restore ID a day. If etcd is restored more often, each of them goes by that alone.
//   - The endpoint of a stateless pod stays until garbage collection deletes it. Until then, a pod
//     of the same name on another node has none.

// simTokenLife is how old a token is when the kubelet replaces it.
const simTokenLife = 8 * time.Minute

// simIdentity is the author of a request.
type simIdentity struct {
	// node and token are the name and the UID of the Node in the token, empty for the controller,
	// which the policies do not judge.
	node, token string
	// self is the UID of the Node that the agent is the agent of.
	self string
}

// simToken is the token of an agent's pod.
type simToken struct {
	uid    string
	issued time.Time
}

// renewTokens replaces the tokens that are due.
func (h *sim) renewTokens() {
	for _, n := range h.nodes {
		if uid := n.uid(h); uid != "" && (n.token.uid == "" || time.Since(n.token.issued) >= simTokenLife) {
			n.token = simToken{uid, time.Now()}
		}
		if p := n.running.Load(); p != nil {
			p.authenticate(n)
		}
	}
}

// authenticate gives a process the present token of its node.
func (p *simProcess) authenticate(n *simNode) {
	p.identity.Store(&simIdentity{node: n.name, token: n.token.uid, self: n.diskOf})
}

// foundRestoreID makes the Lease of a cluster in which etcd was restored today.
func (h *sim) foundRestoreID() {
	if h.seed%2 == 0 {
		return
	}
	h.api.Put("leases", &coordinationv1.Lease{
		Namespace: policytest.Namespace, Name: restore.ElectionLeaseName,
		Annotations: map[string]string{restore.HistoryAnnotation: `{"era":"ABCDEFGH","number":1,"renewals":9,"marks":["ABCDEF"]}`}})
}

// judgeByPolicies returns the refusal of an agent's write. The run fails if that write has to be allowed.
func (h *sim) judgeByPolicies(ctx context.Context, by *simIdentity, w policytest.Write) error {
	if by == nil || by.token == "" {
		return nil
	}
	w.Account, w.Node, w.UID = policytest.Namespace+":holdfast", by.node, by.token
	err := h.clients.policies.Judge(ctx, w)
	if err == nil {
		return nil
	}
	if by.token == by.self && !h.mayBeRefused(w.Old) {
		h.complain("the agent of %s may not write %s %s: %v", by.node, w.Resource.Resource, w.Name, err)
	}
	return apierrors.NewForbidden(w.Resource.GroupResource(), w.Name, err)
}

// mayBeRefused reports whether an agent may try to change an object in vain.
func (h *sim) mayBeRefused(object any) bool {
	switch o := object.(type) {
	case *coordinationv1.Lease:
		return h.allows(restoreNotAnnounced, restore.RecordFromLease(o).RestoreID != "")
	case *v2beta1.SpiderEndpoint:
		return h.allows(endpointOfBarePodInTheWay, len(o.OwnerReferences) > 0 && o.OwnerReferences[0].Kind == "Pod")
	}
	return false
}
