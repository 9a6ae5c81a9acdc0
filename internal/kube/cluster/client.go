package cluster

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Client is a [lease.Cluster] on a Kubernetes API server. Make one with [New].
// It is safe for concurrent use.
type Client struct {
	kinds  *crds.Clients
	kube   *kube.Clients
	marks  marks
	routes Routes
}

// Routes are for the labels of blocks by which nodes find routes to each other's pods. Without them,
// the labels stay as they are.
type Routes struct {
	// Routed returns the addresses that [v1alpha1.RoutedLabel] is to have, from the earlier ones.
	Routed func(b *lease.Block, was lease.Set) lease.Set
	// Via returns the address by which other nodes reach a lessee of the block, own only if
	// this agent decides on it.
	Via func(block netip.Prefix, nodeUID string) (via netip.Addr, own bool)
}

var _ lease.Cluster = (*Client)(nil)

// Config returns a copy of base with the user agent, and without a rate limit. client-go's
// default of five requests a second would delay pod starts; the API server protects itself
// by priority and fairness (KEP-1040). It asks for no compression: most answers are one small
// object, and each compressed watch costs both ends memory and processor time.
func Config(base *rest.Config, userAgent string) *rest.Config {
	config := rest.CopyConfig(base)
	config.UserAgent = userAgent
	config.QPS = -1
	config.RateLimiter = nil
	config.DisableCompression = true
	return config
}

// New returns a client for the API server of config, see [Config]. It sends requests through
// httpClient, or through one that it makes if that is nil. To intercept requests, call
// [rest.Config.Wrap] before.
func New(config *rest.Config, httpClient *http.Client) (*Client, error) {
	if httpClient == nil {
		var err error
		if httpClient, err = rest.HTTPClientFor(config); err != nil {
			return nil, fmt.Errorf("make an HTTP client for the API server: %w", err)
		}
	}
	kinds, err := crds.NewClients(config, httpClient)
	if err != nil {
		return nil, err
	}
	clients, err := kube.New(config, httpClient)
	if err != nil {
		return nil, err
	}
	return &Client{kinds: kinds, kube: clients}, nil
}

// KeepRoutes has each write of a block also write the labels for routes. Call it before all other
// methods.
func (c *Client) KeepRoutes(r Routes) { c.routes = r }

// Kinds returns the typed clients of this project's kinds.
func (c *Client) Kinds() *crds.Clients { return c.kinds }

// Kube returns the typed clients of Kubernetes' kinds.
func (c *Client) Kube() *kube.Clients { return c.kube }

// PodAt is a method of [lease.Cluster]: a quorum read of the pod.
func (c *Client) PodAt(ctx context.Context, namespace, name string) (lease.PodAt, error) {
	pod, err := c.kube.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return lease.PodAt{}, readError(err, "pod "+namespace+"/"+name, name)
	}
	_, lost := WithoutSandbox(pod)
	return lease.PodAt{UID: string(pod.UID), Node: pod.Spec.NodeName, Finished: Finished(pod), Started: pod.Status.PodIP != "" && !lost}, nil
}
