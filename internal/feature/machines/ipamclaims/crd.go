package ipamclaims

import (
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// crdPollPeriod is how often the controller looks for the IPAMClaim CRD while its watch of the CRD fails.
	crdPollPeriod = time.Second
	// The pause after a failed list of IPAMClaims grows from firstListPause to maxListPause. The first pauses
	// cover the moment between the creation of the CRD and its first use.
	firstListPause = 50 * time.Millisecond
	maxListPause   = 20 * time.Second
)

// ipamClaimSource lists and watches all IPAMClaims for an informer. While the CRD is missing, a list waits for
// it. An informer would instead retry with pauses of up to a minute, in which other pods could get the
// addresses of new IPAMClaims.
type ipamClaimSource struct{ cluster *cluster.Client }

// List implements the informer's list request.
func (s ipamClaimSource) List(ctx context.Context, options metav1.ListOptions) (*ipamclaim.IPAMClaimList, error) {
	for {
		list, err := s.cluster.Kube().IPAMClaims(metav1.NamespaceAll).List(ctx, options)
		if !apierrors.IsNotFound(err) || !s.waitUntilServed(ctx) {
			return list, err
		}
	}
}

// Watch implements the informer's watch request.
func (s ipamClaimSource) Watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	return s.cluster.Kube().IPAMClaims(metav1.NamespaceAll).Watch(ctx, options)
}

// waitUntilServed blocks until the controller can list IPAMClaims. It returns false if ctx ends first.
func (s ipamClaimSource) waitUntilServed(ctx context.Context) bool {
	pauses := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(firstListPause), backoff.WithMaxInterval(maxListPause), backoff.WithMaxElapsedTime(0))
	for {
		_, err := s.cluster.Kube().IPAMClaims(metav1.NamespaceAll).List(ctx, metav1.ListOptions{Limit: 1})
		if err == nil {
			return true
		}
		if apierrors.IsNotFound(err) && errors.Is(s.cluster.Defined(ctx, ipamclaim.CRDName), lease.ErrNotFound) {
			pauses.Reset()
			if s.cluster.WatchForDefinition(ctx, ipamclaim.CRDName) != nil {
				clock.Sleep(ctx, crdPollPeriod, nil)
			}
		}
		if !clock.Sleep(ctx, pauses.NextBackOff(), nil) {
			return false
		}
	}
}
