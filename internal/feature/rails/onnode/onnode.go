// Package onnode answers DRANET on a socket of its own, and passes each request to the agent as a CNI ADD or DEL.
package onnode

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/feature/rails/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Feature gives addresses to DRANET's NICs.
type Feature struct {
	agentapi.NoFeature
	*agentapi.Parts
	socket string
}

// New returns the feature. With an empty path, it opens no socket.
func New(parts *agentapi.Parts, socket string) *Feature {
	return &Feature{Parts: parts, socket: socket}
}

// Join returns the pools of a NIC's profile, for [dranet.PoolsOfProfile].
func (f *Feature) Join(_ context.Context, x agentapi.Addition) (agentapi.Joined, error) {
	return agentapi.Joined{Profile: dranet.RequestedPoolNames(x.CNI)}, nil
}

// dranetTimeout is shorter than DRANET's own timeout of ten seconds, so that the pod's event shows why a
// request failed.
const dranetTimeout = 9 * time.Second

// Serve serves DRANET's profile provider webhook until ctx ends.
func (f *Feature) Serve(ctx context.Context) error {
	if f.socket == "" {
		return nil
	}
	l, err := agentapi.Listen(f.socket)
	if err != nil {
		return err
	}
	return agentapi.Serve(ctx, l, f.Handler())
}

// Handler answers the requests of DRANET.
func (f *Feature) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		agentapi.WriteJSON(w, http.StatusOK, map[string]bool{"cloudProvider": false, "profileProvider": true})
	})
	for path, answer := range map[string]func(context.Context, *dranet.ProfileRequest) (int, any){
		"/GetProfileConfig": f.handleDRANETAdd, "/ReleaseProfileConfig": f.handleDRANETDel,
	} {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
			var q dranet.ProfileRequest
			if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, agentapi.MaxRequestBytes)).Decode(&q); err != nil {
				agentapi.WriteJSON(w, http.StatusBadRequest, "the agent cannot read the request: "+err.Error())
				return
			}
			ctx, cancel := context.WithTimeout(r.Context(), dranetTimeout)
			defer cancel()
			status, body := answer(ctx, &q)
			agentapi.WriteJSON(w, status, body)
		})
	}
	return mux
}

func (f *Feature) handleDRANETAdd(ctx context.Context, r *dranet.ProfileRequest) (status int, body any) {
	q, err := r.ToCNIAdd()
	if err != nil {
		return http.StatusBadRequest, err.Error()
	}
	result, err := f.Add(ctx, q)
	// Unlike the CNI plugin, DRANET does not retry while the agent is starting, so the agent retries here.
	for errors.Is(err, lessee.ErrNotStarted) && clock.Sleep(ctx, time.Second, nil) {
		result, err = f.Add(ctx, q)
	}
	if err == nil {
		return http.StatusOK, r.NICConfigFromResult(q.Interface, result)
	}
	_, taken := errors.AsType[*lessee.TakenError](err)
	cniErr := agentapi.CNIError(err)
	switch {
	case taken:
		status = http.StatusConflict
	case agentapi.HTTPStatus(err, cniErr) != http.StatusUnprocessableEntity:
		status = http.StatusInternalServerError
	case slices.ContainsFunc(dranet.RequestedPoolNames(q), func(name string) bool { _, ok := f.Pools.Get(name); return !ok }):
		status = http.StatusNotFound
	default:
		status = http.StatusBadRequest
	}
	return status, cniErr.Error()
}

func (f *Feature) handleDRANETDel(ctx context.Context, r *dranet.ProfileRequest) (status int, body any) {
	for _, e := range f.Lessee.Where(func(e *lessee.Entry) bool { return dra.IsInterface(e.Owner.Interface) }) {
		for _, sandbox := range e.Sandboxes() {
			if !r.ReleasesJournalEntry(&e, sandbox) {
				continue
			}
			at := cni.Attachment{ContainerID: sandbox, Interface: e.Owner.Interface, Pod: cni.Pod{Namespace: e.Namespace, Name: e.PodName()}}
			if err := f.Del(ctx, &cni.DelRequest{Attachment: at}); err != nil {
				return http.StatusInternalServerError, err.Error()
			}
		}
	}
	return http.StatusOK, struct{}{}
}
