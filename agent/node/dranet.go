package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// dranetTimeout is below the ten seconds after which DRANET gives up, so that the pod's event has the reason.
const dranetTimeout = 9 * time.Second

// serveDRANET is DRANET's provider of profiles until ctx ends.
func (a *Agent) serveDRANET(ctx context.Context) error {
	if a.options.DRANET == "" {
		return nil
	}
	l, err := listen(a.options.DRANET)
	if err != nil {
		return err
	}
	return a.serve(ctx, l, a.dranetHandler())
}

func (a *Agent) dranetHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		a.reply(w, http.StatusOK, map[string]bool{"cloudProvider": false, "profileProvider": true})
	})
	for path, answer := range map[string]func(context.Context, *dranet.Request) (int, any){
		"/GetProfileConfig": a.addCard, "/ReleaseProfileConfig": a.delCard,
	} {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
			var q dranet.Request
			if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(&q); err != nil {
				a.reply(w, http.StatusBadRequest, "the agent cannot read the request: "+err.Error())
				return
			}
			ctx, cancel := context.WithTimeout(r.Context(), dranetTimeout)
			defer cancel()
			status, body := answer(ctx, &q)
			a.reply(w, status, body)
		})
	}
	return mux
}

func (a *Agent) addCard(ctx context.Context, r *dranet.Request) (status int, body any) {
	q, err := r.Add()
	if err != nil {
		return http.StatusBadRequest, err.Error()
	}
	result, err := observed(ctx, a, cni.PathAdd, q, a.add)
	// Unlike the plugin, DRANET repeats no request to an agent that is starting.
	for errors.Is(err, lease.ErrNotStarted) && clock.Sleep(ctx, startRetry, nil) {
		result, err = observed(ctx, a, cni.PathAdd, q, a.add)
	}
	if err == nil {
		return http.StatusOK, r.Answer(q.Interface, result)
	}
	_, taken := errors.AsType[*lease.TakenError](err)
	said := cniError(err)
	switch {
	case taken:
		status = http.StatusConflict
	case httpStatus(err, said) != http.StatusUnprocessableEntity:
		status = http.StatusInternalServerError
	case slices.ContainsFunc(dranet.ProfileOf(q), func(name string) bool { _, ok := a.pools.Get(name); return !ok }):
		status = http.StatusNotFound
	default:
		status = http.StatusBadRequest
	}
	return status, said.Error()
}

func (a *Agent) delCard(ctx context.Context, r *dranet.Request) (status int, body any) {
	for _, e := range a.lessee.Where(func(e *lease.Entry) bool { return dranet.IsCard(e.Owner.Interface) }) {
		for _, sandbox := range e.Sandboxes() {
			if !r.Releases(&e, sandbox) {
				continue
			}
			at := cni.Attachment{ContainerID: sandbox, Interface: e.Owner.Interface, Pod: cni.Pod{Namespace: e.Namespace, Name: e.PodName()}}
			if _, err := observed(ctx, a, cni.PathDel, &cni.DelRequest{Attachment: at}, a.del); err != nil {
				return http.StatusInternalServerError, err.Error()
			}
		}
	}
	return http.StatusOK, struct{}{}
}

// releaseCards releases the cards of a pod that its kubelet has reported as finished: DRANET tries a release only
// once, and a kubelet sends this report after it has stopped the sandbox and unprepared the claims. pod is nil if
// it is gone. The cards of a pod that was deleted by force wait like its other addresses.
func (a *Agent) releaseCards(pod *corev1.Pod, entries []lease.Entry) error {
	uid := entries[0].Owner.PodUID
	if pod == nil && !a.leaks.hasEnded(uid) || pod != nil && !cluster.Finished(pod) {
		return nil
	}
	var cards []string
	for _, e := range entries {
		if dranet.IsCard(e.Owner.Interface) && !e.SandboxUnknown() {
			cards = append(cards, e.Sandboxes()...)
		}
	}
	if len(cards) == 0 {
		return nil
	}
	return a.leaked(a.lessee.ReleaseGone(uid, cards))
}
