package node

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/policytest"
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

// simPolicies judge the writes of a run.
type simPolicies struct {
	policytest.Policies
	// wrong is the first refusal of a write that has to be allowed.
	wrong atomic.Pointer[string]
}

// allows reports whether the author of a request may replace an object. Either object may be nil.
func (s *simPolicies) allows(q simRequest, was, is simObject) bool {
	if q.by == nil || q.by.token == "" {
		return true
	}
	w := policytest.Write{
		Account: policytest.Namespace + ":holdfast", Node: q.by.node, UID: q.by.token,
		Resource: schema.GroupVersionResource{Group: q.group, Resource: q.resource}, Subresource: q.subresource,
	}
	if was != nil {
		w.Old = was
	}
	if is != nil {
		w.New = is
	}
	err := s.Judge(context.Background(), w)
	if err != nil && q.by.token == q.by.self && !isRefused(was) {
		text := fmt.Sprintf("%s: %v", q.String(), err)
		s.wrong.CompareAndSwap(nil, &text)
	}
	return err == nil
}

// isRefused reports whether an agent may try to change an object in vain: the election's Lease after
// a restore of etcd, or the endpoint of a stateless pod.
func isRefused(o simObject) bool {
	switch o := o.(type) {
	case *coordinationv1.Lease:
		return restore.RecordFromLease(o).RestoreID != ""
	case *v2beta1.SpiderEndpoint:
		return len(o.OwnerReferences) > 0 && o.OwnerReferences[0].Kind == "Pod"
	}
	return false
}

// foundRestoreID makes the Lease of a cluster in which etcd was restored today.
func (h *sim) foundRestoreID() {
	if h.seed%2 == 0 {
		return
	}
	h.api.put("leases", &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{
		Namespace: policytest.Namespace, Name: restore.ElectionLeaseName,
		Annotations: map[string]string{restore.HistoryAnnotation: `{"era":"ABCDEFGH","number":1,"renewals":9,"marks":["ABCDEF"]}`},
	}})
}

// forbidden is the answer to a write that a policy refuses.
func forbidden(q simRequest) (int, any) {
	return simStatus(http.StatusForbidden, metav1.StatusReasonForbidden, q)
}

// checkRefusals fails if a policy has refused a write that an agent has to make.
func (h *sim) checkRefusals() {
	if wrong := h.api.policies.wrong.Load(); wrong != nil {
		h.fail("%s", *wrong)
	}
}
