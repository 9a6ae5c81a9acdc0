package daemon

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/time/rate"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/cache"

	"github.com/holdfast-ipam/holdfast/internal/kube"
)

const (
	// allowedFor and refusedFor are how long the answer for a token holds without another review.
	allowedFor = time.Minute
	refusedFor = 10 * time.Second
	// knownFor is how long after its last use a token that was allowed is reviewed again whatever
	// other tokens cost.
	knownFor = time.Hour
	// maxTokens bounds the tokens that are remembered, the allowed and the refused ones, and
	// maxClients the client addresses.
	maxTokens  = 256
	maxClients = 1024
	// reviewTimeout bounds the two requests of a review. It is below Prometheus' own limit for a
	// scrape, so that the scrape shows the reason.
	reviewTimeout = 5 * time.Second
)

// Guard restricts an HTTP handler to accounts that may get its path. Like Kubernetes' own components, it
// asks the API server by a TokenReview and a SubjectAccessReview. Make one with [NewGuard].
type Guard struct {
	kube *kube.Clients
	now  func() time.Time
	log  *slog.Logger
	// allowed has the time until which a token needs no review, refused the answer for a token.
	allowed, refused *cache.LRUExpireCache
	// clients bounds the reviews for each client address, all those for all addresses.
	clients *cache.LRUExpireCache
	all     *rate.Limiter
}

// NewGuard returns a guard that asks the API server of the clients. It logs reviews that fail.
func NewGuard(clients *kube.Clients, now func() time.Time, log *slog.Logger) *Guard {
	clock := clock(now)
	return &Guard{
		kube: clients, now: now, log: log,
		allowed: cache.NewLRUExpireCacheWithClock(maxTokens, clock),
		refused: cache.NewLRUExpireCacheWithClock(maxTokens, clock),
		clients: cache.NewLRUExpireCacheWithClock(maxClients, clock),
		all:     rate.NewLimiter(5, 20),
	}
}

// clock is the clock of a cache.
type clock func() time.Time

func (c clock) Now() time.Time { return c() }

// refusal is the answer to a request that is not served.
type refusal struct {
	status int
	reason string
}

// Handler returns a handler that passes a request on to next if its bearer token may get the
// request's path. All others are refused, also if the API server does not answer.
func (g *Guard) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refused := g.check(r)
		if refused == nil {
			next.ServeHTTP(w, r)
			return
		}
		if refused.status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", "Bearer")
		}
		http.Error(w, refused.reason, refused.status)
	})
}

// check returns why a request is not served, or nil.
func (g *Guard) check(r *http.Request) *refusal {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if token = strings.TrimSpace(token); token == "" || !strings.EqualFold(scheme, "Bearer") {
		return &refusal{http.StatusUnauthorized, "send the token of a service account that may get " + r.URL.Path + " (Authorization: Bearer)"}
	}
	key := sha256.Sum256([]byte(r.URL.Path + " " + token))
	until, known := g.allowed.Get(key)
	if known && g.now().Before(until.(time.Time)) {
		return nil
	}
	if before, ok := g.refused.Get(key); ok {
		return before.(*refusal)
	}
	if !known && !g.affords(r.RemoteAddr) {
		return &refusal{http.StatusTooManyRequests, "too many unknown tokens: try again in a few seconds"}
	}
	ctx, cancel := context.WithTimeout(r.Context(), reviewTimeout)
	defer cancel()
	refused, err := g.review(ctx, token, r.URL.Path)
	switch {
	case err != nil: // the next request asks again
		g.log.Warn("a client was refused without an answer of the API server", "path", r.URL.Path, "err", err)
		return &refusal{http.StatusServiceUnavailable, "the API server does not say whether this token may get " + r.URL.Path + ": see the agent's log"}
	case refused != nil:
		g.allowed.Remove(key)
		g.refused.Add(key, refused, refusedFor)
		return refused
	}
	g.allowed.Add(key, g.now().Add(allowedFor), knownFor)
	return nil
}

// affords reports whether an unknown token from the client address may cost a review. A client
// that tries many tokens leaves reviews for other clients.
func (g *Guard) affords(remote string) bool {
	var client netip.Addr
	if at, err := netip.ParseAddrPort(remote); err == nil {
		client = at.Addr().Unmap()
	}
	own, ok := g.clients.Get(client)
	if !ok {
		own = rate.NewLimiter(0.5, 5)
	}
	g.clients.Add(client, own, knownFor)
	return own.(*rate.Limiter).AllowN(g.now(), 1) && g.all.AllowN(g.now(), 1)
}

// review asks the API server for the user of a token, and whether this user may get the path.
func (g *Guard) review(ctx context.Context, token, path string) (*refusal, error) {
	user, err := g.kube.TokenReviews().Create(ctx, &authenticationv1.TokenReview{
		Spec: authenticationv1.TokenReviewSpec{Token: token},
	}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("review the token: %w", err)
	}
	if !user.Status.Authenticated {
		return &refusal{http.StatusUnauthorized, "the API server does not know this token"}, nil
	}
	is := user.Status.User
	extra := make(map[string]authorizationv1.ExtraValue, len(is.Extra))
	for key, values := range is.Extra {
		extra[key] = authorizationv1.ExtraValue(values)
	}
	access, err := g.kube.AccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{
		Spec: authorizationv1.SubjectAccessReviewSpec{
			User: is.Username, UID: is.UID, Groups: is.Groups, Extra: extra,
			NonResourceAttributes: &authorizationv1.NonResourceAttributes{Path: path, Verb: "get"},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("review the access of %s: %w", is.Username, err)
	}
	if !access.Status.Allowed {
		return &refusal{http.StatusForbidden, fmt.Sprintf("%s may not get %s: bind it to a ClusterRole with nonResourceURLs [%[2]s] and verbs [get]", is.Username, path)}, nil
	}
	return nil, nil
}
