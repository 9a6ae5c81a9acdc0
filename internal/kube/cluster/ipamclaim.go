package cluster

import (
	"context"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// IPAMClaims is a quorum read of the IPAMClaims of a namespace that the options select. There are none in a
// cluster without the kind.
func (c *Client) IPAMClaims(ctx context.Context, namespace string, options metav1.ListOptions) ([]ipamclaim.IPAMClaim, error) {
	list, err := c.kube.IPAMClaims(namespace).List(ctx, options)
	switch {
	case err == nil:
		return list.Items, nil
	case apierrors.IsNotFound(err) && errors.Is(c.Defined(ctx, ipamclaim.Definition), lease.ErrNotFound):
		return nil, nil
	}
	return nil, err
}

// Defined returns [lease.ErrNotFound] unless a CustomResourceDefinition exists. An API server that is starting
// does not serve all kinds that are defined.
func (c *Client) Defined(ctx context.Context, definition string) error {
	err := c.kube.REST().Get().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).Do(ctx).Error()
	if err != nil {
		return readError(err, "CustomResourceDefinition "+definition, definition)
	}
	return nil
}
