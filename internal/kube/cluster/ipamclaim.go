package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// IPAMClaims lists, by a quorum read, the IPAMClaims in a namespace that the options select. It returns an
// empty list if the kind is not installed. The IPAMClaims are slim.
func (c *Client) IPAMClaims(ctx context.Context, namespace string, options metav1.ListOptions) ([]ipamclaim.IPAMClaim, error) {
	var all []ipamclaim.IPAMClaim
	_, err := bounded.List(ctx, c.kube.IPAMClaims(namespace).List, options, func(stored *ipamclaim.IPAMClaim) bool {
		stored.Slim()
		all = append(all, *stored)
		return true
	})
	switch {
	case err == nil:
		return all, nil
	case apierrors.IsNotFound(err) && errors.Is(c.Defined(ctx, ipamclaim.CRDName), lease.ErrNotFound):
		return nil, nil
	}
	return nil, err
}

// Defined returns [lease.ErrNotFound] if the named CustomResourceDefinition does not exist. A 404 from a
// request for the custom resources would not prove that, because a starting API server does not yet serve all
// kinds.
func (c *Client) Defined(ctx context.Context, crdName string) error {
	err := c.kube.REST().Get().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crdName).Do(ctx).Error()
	return wrapReadError(err, "CustomResourceDefinition "+crdName, crdName)
}

// WatchForDefinition watches the named CustomResourceDefinition. It returns when the definition exists, or when
// the watch ends. An error means that the definition was not seen.
func (c *Client) WatchForDefinition(ctx context.Context, crdName string) error {
	events, err := c.kube.REST().Get().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions").Param("watch", "true").
		Param("fieldSelector", metav1.SingleObject(metav1.ObjectMeta{Name: crdName}).FieldSelector).
		SetHeader("Accept", "application/json").Stream(ctx)
	if err != nil {
		return fmt.Errorf("watch CustomResourceDefinition %s: %w", crdName, err)
	}
	defer events.Close()
	var event struct{ Type watch.EventType }
	if err := json.NewDecoder(events).Decode(&event); err != nil {
		return fmt.Errorf("watch CustomResourceDefinition %s: %w", crdName, err)
	}
	if event.Type == watch.Error {
		return fmt.Errorf("watch CustomResourceDefinition %s: the API server has ended the watch", crdName)
	}
	return nil
}
