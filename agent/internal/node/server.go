package node

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	cnitypes "github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/agent/inspect"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agent"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/lease"
)

func (a *Agent) socketHandler() http.Handler {
	mux := http.NewServeMux()
	registerCNIHandler(mux, a, "POST "+cni.PathAdd, a.handleCNIAddAndReviewDefaultRoutes)
	registerCNIHandler(mux, a, "POST "+cni.PathConflict, a.handleIPConflictReport)
	registerCNIHandler(mux, a, "POST "+cni.PathDel, a.handleCNIDel)
	registerCNIHandler(mux, a, "POST "+cni.PathCheck, a.handleCNICheck)
	registerCNIHandler(mux, a, "POST "+cni.PathGC, a.handleCNIGC)
	registerCNIHandler(mux, a, "POST "+cni.PathCoordination, a.handleCoordinationAndNoteInterface)
	registerCNIHandler(mux, a, "POST "+cni.PathRelease, a.handleManualAddressRelease)
	mux.Handle("GET "+inspect.PathMetrics, a.Metrics.Handler())
	mux.HandleFunc("GET "+inspect.PathHistory, a.serveAddressHistory)
	mux.HandleFunc("GET "+cni.PathStatus, func(w http.ResponseWriter, _ *http.Request) {
		agent.WriteJSON(w, http.StatusOK, a.cniStatus())
	})
	mux.HandleFunc("GET "+cni.PathJournal, func(w http.ResponseWriter, _ *http.Request) {
		agent.WriteJSON(w, http.StatusOK, inspect.Entries(a.lessee))
	})
	return mux
}

// registerCNIHandler registers the handler of one CNI verb. The handler decodes the request, calls serve, logs the
// outcome, and responds with the result, an empty body, or a CNI error.
func registerCNIHandler[Q, R any](mux *http.ServeMux, a *Agent, pattern string, serve func(context.Context, *Q) (*R, error)) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		var q Q
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, agent.MaxRequestBytes))
		if err == nil {
			err = json.Unmarshal(body, &q)
		}
		result, err := serveWithMetricsAndLog(r.Context(), a, r.URL.Path, &q, func(ctx context.Context, q *Q) (*R, error) {
			if err != nil {
				return nil, &cni.Error{Code: uint(cnitypes.ErrDecodingFailure), Message: "the agent cannot read the request", Details: err.Error()}
			}
			return serve(ctx, q)
		})
		switch {
		case err != nil:
			e := agent.CNIError(err)
			agent.WriteJSON(w, agent.HTTPStatus(err, e), e)
		case result == nil:
			w.WriteHeader(http.StatusNoContent)
		default:
			agent.WriteJSON(w, http.StatusOK, result)
		}
	})
}

// serveWithMetricsAndLog calls serve for a request, and records the outcome in the metrics and the log.
func serveWithMetricsAndLog[Q, R any](ctx context.Context, a *Agent, path string, q *Q, serve func(context.Context, *Q) (*R, error)) (*R, error) {
	begin := a.Now()
	var addresses []slog.Attr
	if del, ok := any(q).(*cni.DelRequest); ok {
		addresses = a.addressLogAttrsOfSandbox(del.Attachment)
	}
	result, err := serve(metrics.WithRequestCause(ctx, filepath.Base(path)), q)
	took := a.Now().Sub(begin)
	a.metrics.ObserveCNIRequest(path, err, took)
	a.observeRefusal(path, q, err)
	a.logRequest(ctx, path, q, result, err, took, addresses...)
	return result, err
}

// addressLogAttrsOfSandbox returns the log attributes for the addresses that an interface of a sandbox has.
func (a *Agent) addressLogAttrsOfSandbox(at cni.Attachment) []slog.Attr {
	entries := a.lessee.Where(matchAttachment(at))
	if len(entries) == 0 {
		return nil
	}
	return []slog.Attr{joinLogValues("address", entries, func(e lease.Entry) string { return e.Addr.String() })}
}

// joinLogValues returns one log attribute with a value for each item, separated by commas.
func joinLogValues[T any](key string, items []T, format func(T) string) slog.Attr {
	values := make([]string, len(items))
	for i, item := range items {
		values[i] = format(item)
	}
	return slog.String(key, strings.Join(values, ","))
}

// logRequest writes one log line for a request.
func (a *Agent) logRequest(ctx context.Context, path string, q, result any, err error, took time.Duration, more ...slog.Attr) {
	level, outcome := slog.LevelInfo, "ok"
	if err != nil {
		level, outcome = slog.LevelWarn, "error"
	}
	attrs := []slog.Attr{
		slog.String("verb", filepath.Base(path)),
		slog.String("outcome", outcome),
		slog.String("duration", took.Round(time.Microsecond).String()),
	}
	attrs = append(attrs, requestLogAttrs(q)...)
	attrs = append(attrs, more...)
	if r, ok := result.(*cni.ConflictResult); ok && r != nil {
		attrs = append(attrs, slog.Bool("setAside", r.SetAside))
	}
	if r, ok := result.(*cni.AddResult); ok && r != nil {
		attrs = append(attrs,
			joinLogValues("address", r.Addresses, func(a cni.Address) string { return a.Prefix.String() }),
			joinLogValues("pool", r.Addresses, func(a cni.Address) string { return a.Pool }))
	}
	if err != nil {
		attrs = append(attrs, slog.Any("err", err))
	}
	a.Log.LogAttrs(ctx, level, "request", attrs...)
}

// requestLogAttrs returns the log attributes of a request: its pod, or its network.
func requestLogAttrs(q any) []slog.Attr {
	switch q := q.(type) {
	case *cni.AddRequest:
		return attachmentLogAttrs(q.Attachment)
	case *cni.ConflictRequest:
		return append(attachmentLogAttrs(q.Attachment),
			joinLogValues("address", q.Conflicts, func(c cni.Conflict) string { return c.Address.String() }),
			joinLogValues("usedBy", q.Conflicts, func(c cni.Conflict) string { return c.MAC }))
	case *cni.CoordinationRequest:
		return attachmentLogAttrs(q.Attachment)
	case *cni.DelRequest:
		return attachmentLogAttrs(q.Attachment)
	case *cni.CheckRequest:
		return attachmentLogAttrs(q.Attachment)
	case *cni.ReleaseRequest:
		return []slog.Attr{slog.String("address", q.Address.String()), slog.Bool("dryRun", q.DryRun)}
	case *cni.GCRequest:
		return []slog.Attr{slog.String("network", q.Network), slog.Int("valid", len(q.Valid))}
	}
	return nil
}

func attachmentLogAttrs(at cni.Attachment) []slog.Attr {
	return []slog.Attr{
		slog.String("pod", at.Pod.Namespace+"/"+at.Pod.Name),
		slog.String("podUID", at.Pod.UID),
		slog.String("interface", at.Interface),
		slog.String("container", at.ContainerID),
	}
}

// cniStatus answers a CNI STATUS: it reports whether the agent can assign addresses.
func (a *Agent) cniStatus() cni.Status {
	s := cni.Status{Ready: true, Node: a.node.Name, Version: a.options.Version, LinkDetection: a.config.EnableLinkDetection}
	if err := a.checkReadyToAssign(); err != nil {
		s.Ready, s.Reason = false, err.Error()
	}
	return s
}
