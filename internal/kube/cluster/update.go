package cluster

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-ipam/holdfast/lease"
)

// UpdateBlock reads a block, applies edit, and writes the block back. It retries for up to a minute, unless
// the API server refuses the write. edit returns false if there is nothing to write.
func UpdateBlock(ctx context.Context, c lease.Cluster, prefix netip.Prefix, edit func(*lease.Block) bool) error {
	return backoff.Retry(func() error {
		b, err := c.Block(ctx, lease.Name(prefix))
		if errors.Is(err, lease.ErrNotFound) {
			b, err = lease.NewBlock(prefix)
		}
		if err != nil {
			return err
		}
		if !edit(&b) {
			return nil
		}
		if _, err = c.PutBlock(ctx, b); errors.Is(err, lease.ErrRefused) {
			return backoff.Permanent(err)
		}
		return err
	}, backoff.WithContext(backoff.NewExponentialBackOff(backoff.WithMaxElapsedTime(time.Minute)), ctx))
}
