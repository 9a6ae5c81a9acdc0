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
	// allowedTokenTTL and refusedTokenTTL are how long the API server's decision to allow or refuse a
	// client's token is cached.
	allowedTokenTTL = time.Minute
	refusedTokenTTL = 10 * time.Second
	// knownTokenAndClientTTL is how long an allowed token and a client's rate limiter are remembered. No rate
	// limit applies when the API server is asked again about a remembered token.
	knownTokenAndClientTTL = time.Hour
	// maxCachedTokens and maxClientRateLimiters are the sizes of the caches.
	maxCachedTokens       = 256
	maxClientRateLimiters = 1024
	// tokenReviewTimeout bounds the TokenReview and the SubjectAccessReview for one token together. It is shorter
	// than Prometheus' scrape timeout, so that a failed scrape shows the reason instead of timing out.
	tokenReviewTimeout = 5 * time.Second
)

// TokenAuthorizer restricts an HTTP handler to the accounts that RBAC allows to get the request's path. Like
// Kubernetes' own components, it asks the API server by a TokenReview and a SubjectAccessReview. Make one
// with [NewTokenAuthorizer].
type TokenAuthorizer struct {
	kube *kube.Clients
	now  func() time.Time
	log  *slog.Logger
	// allowed maps a token to the time until which it is accepted without asking the API server again.
	// refused maps a token to its cached refusal.
	allowed, refused *cache.LRUExpireCache
	// clientLimiters holds a rate limiter for each client address, which limits the TokenReviews that the
	// client can cause. globalLimiter limits the TokenReviews of all clients together.
	clientLimiters *cache.LRUExpireCache
	globalLimiter  *rate.Limiter
}

// NewTokenAuthorizer returns a [TokenAuthorizer] that sends its TokenReviews and SubjectAccessReviews through
// clients. It logs the requests that fail.
func NewTokenAuthorizer(clients *kube.Clients, now func() time.Time, log *slog.Logger) *TokenAuthorizer {
	clock := clockFunc(now)
	return &TokenAuthorizer{
		kube: clients, now: now, log: log,
		allowed:        cache.NewLRUExpireCacheWithClock(maxCachedTokens, clock),
		refused:        cache.NewLRUExpireCacheWithClock(maxCachedTokens, clock),
		clientLimiters: cache.NewLRUExpireCacheWithClock(maxClientRateLimiters, clock),
		globalLimiter:  rate.NewLimiter(5, 20),
	}
}

// clockFunc adapts a function to the Clock interface of the LRU caches.
type clockFunc func() time.Time

func (c clockFunc) Now() time.Time { return c() }

type httpRefusal struct {
	status int
	reason string
}

// Handler returns a handler that passes a request on to next if RBAC allows the request's bearer token to get
// the path. It refuses every other request, including one about which the API server gives no answer.
func (g *TokenAuthorizer) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refused := g.authorize(r)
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

// authorize returns nil if the request may be served, and the refusal otherwise.
func (g *TokenAuthorizer) authorize(r *http.Request) *httpRefusal {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if token = strings.TrimSpace(token); token == "" || !strings.EqualFold(scheme, "Bearer") {
		return &httpRefusal{http.StatusUnauthorized, "send the token of a service account that may get " + r.URL.Path + " (Authorization: Bearer)"}
	}
	key := sha256.Sum256([]byte(r.URL.Path + " " + token))
	until, known := g.allowed.Get(key)
	if known && g.now().Before(until.(time.Time)) {
		return nil
	}
	if before, ok := g.refused.Get(key); ok {
		return before.(*httpRefusal)
	}
	if !known && !g.rateLimitAllowsTokenReview(r.RemoteAddr) {
		return &httpRefusal{http.StatusTooManyRequests, "too many unknown tokens: try again in a few seconds"}
	}
	ctx, cancel := context.WithTimeout(r.Context(), tokenReviewTimeout)
	defer cancel()
	refused, err := g.reviewTokenAccess(ctx, token, r.URL.Path)
	switch {
	case err != nil: // The failure is not cached, so the next request retries.
		g.log.Warn("a client was refused without an answer of the API server", "path", r.URL.Path, "err", err)
		return &httpRefusal{http.StatusServiceUnavailable, "the API server does not say whether this token may get " + r.URL.Path + ": see the agent's log"}
	case refused != nil:
		g.allowed.Remove(key)
		g.refused.Add(key, refused, refusedTokenTTL)
		return refused
	}
	g.allowed.Add(key, g.now().Add(allowedTokenTTL), knownTokenAndClientTTL)
	return nil
}

// rateLimitAllowsTokenReview decides on an unknown token. The per-client limit keeps one client that tries many tokens
// from using up the global limit.
func (g *TokenAuthorizer) rateLimitAllowsTokenReview(remoteAddr string) bool {
	var client netip.Addr
	if at, err := netip.ParseAddrPort(remoteAddr); err == nil {
		client = at.Addr().Unmap()
	}
	limiter, ok := g.clientLimiters.Get(client)
	if !ok {
		limiter = rate.NewLimiter(0.5, 5)
	}
	g.clientLimiters.Add(client, limiter, knownTokenAndClientTTL)
	return limiter.(*rate.Limiter).AllowN(g.now(), 1) && g.globalLimiter.AllowN(g.now(), 1)
}

// reviewTokenAccess asks the API server for the user of a token, and whether this user may get the path. The
// returned refusal is nil if the user may. An error means that the API server gave no decision.
func (g *TokenAuthorizer) reviewTokenAccess(ctx context.Context, token, path string) (*httpRefusal, error) {
	user, err := g.kube.TokenReviews().Create(ctx, &authenticationv1.TokenReview{
		Spec: authenticationv1.TokenReviewSpec{Token: token},
	}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("review the token: %w", err)
	}
	if !user.Status.Authenticated {
		return &httpRefusal{http.StatusUnauthorized, "the API server does not know this token"}, nil
	}
	info := user.Status.User
	extra := make(map[string]authorizationv1.ExtraValue, len(info.Extra))
	for key, values := range info.Extra {
		extra[key] = authorizationv1.ExtraValue(values)
	}
	access, err := g.kube.AccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{
		Spec: authorizationv1.SubjectAccessReviewSpec{
			User: info.Username, UID: info.UID, Groups: info.Groups, Extra: extra,
			NonResourceAttributes: &authorizationv1.NonResourceAttributes{Path: path, Verb: "get"},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("review the access of %s: %w", info.Username, err)
	}
	if !access.Status.Allowed {
		return &httpRefusal{http.StatusForbidden, fmt.Sprintf("%s may not get %s: bind it to a ClusterRole with nonResourceURLs [%[2]s] and verbs [get]", info.Username, path)}, nil
	}
	return nil, nil
}
