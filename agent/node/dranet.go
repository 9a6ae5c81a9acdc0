package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/feature/rails/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease"
)

// dranetTimeout is shorter than DRANET's own timeout of ten seconds, so that the pod's event shows why a
// request failed.
const dranetTimeout = 9 * time.Second

// serveDRANET serves DRANET's profile provider webhook until ctx ends.
func (a *Agent) serveDRANET(ctx context.Context) error {
	if a.options.DRANET == "" {
		return nil
	}
	l, err := listenOnUnixSocket(a.options.DRANET)
	if err != nil {
		return err
	}
	return a.serve(ctx, l, a.dranetHandler())
}

func (a *Agent) dranetHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		a.writeJSONResponse(w, http.StatusOK, map[string]bool{"cloudProvider": false, "profileProvider": true})
	})
	for path, answer := range map[string]func(context.Context, *dranet.ProfileRequest) (int, any){
		"/GetProfileConfig": a.handleDRANETAdd, "/ReleaseProfileConfig": a.handleDRANETDel,
	} {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
			var q dranet.ProfileRequest
			if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&q); err != nil {
				a.writeJSONResponse(w, http.StatusBadRequest, "the agent cannot read the request: "+err.Error())
				return
			}
			ctx, cancel := context.WithTimeout(r.Context(), dranetTimeout)
			defer cancel()
			status, body := answer(ctx, &q)
			a.writeJSONResponse(w, status, body)
		})
	}
	return mux
}

func (a *Agent) handleDRANETAdd(ctx context.Context, r *dranet.ProfileRequest) (status int, body any) {
	q, err := r.ToCNIAdd()
	if err != nil {
		return http.StatusBadRequest, err.Error()
	}
	result, err := serveWithMetricsAndLog(ctx, a, cni.PathAdd, q, a.handleCNIAdd)
	// Unlike the CNI plugin, DRANET does not retry while the agent is starting, so the agent retries here.
	for errors.Is(err, lease.ErrNotStarted) && clock.Sleep(ctx, startRetryPause, nil) {
		result, err = serveWithMetricsAndLog(ctx, a, cni.PathAdd, q, a.handleCNIAdd)
	}
	if err == nil {
		return http.StatusOK, r.NICConfigFromResult(q.Interface, result)
	}
	_, taken := errors.AsType[*lease.TakenError](err)
	cniErr := cniError(err)
	switch {
	case taken:
		status = http.StatusConflict
	case httpStatus(err, cniErr) != http.StatusUnprocessableEntity:
		status = http.StatusInternalServerError
	case slices.ContainsFunc(dranet.RequestedPoolNames(q), func(name string) bool { _, ok := a.pools.Get(name); return !ok }):
		status = http.StatusNotFound
	default:
		status = http.StatusBadRequest
	}
	return status, cniErr.Error()
}

// isFirstNICOfPod reports whether a request is for a NIC of a pod of which no NIC has got an address yet.
func (a *Agent) isFirstNICOfPod(q *cni.AddRequest) bool {
	return dra.IsInterface(q.Interface) && !dra.HasAnsweredNIC(a.lessee.OfPod(q.Pod.UID))
}

func (a *Agent) handleDRANETDel(ctx context.Context, r *dranet.ProfileRequest) (status int, body any) {
	for _, e := range a.lessee.Where(func(e *lease.Entry) bool { return dra.IsInterface(e.Owner.Interface) }) {
		for _, sandbox := range e.Sandboxes() {
			if !r.ReleasesJournalEntry(&e, sandbox) {
				continue
			}
			at := cni.Attachment{ContainerID: sandbox, Interface: e.Owner.Interface, Pod: cni.Pod{Namespace: e.Namespace, Name: e.PodName()}}
			if _, err := serveWithMetricsAndLog(ctx, a, cni.PathDel, &cni.DelRequest{Attachment: at}, a.handleCNIDel); err != nil {
				return http.StatusInternalServerError, err.Error()
			}
		}
	}
	return http.StatusOK, struct{}{}
}
