// Package takeover keeps the names that earlier releases exported for the change from and to another IPAM.
//
// Deprecated: the code is in internal/feature/takeover.
package takeover

import (
	"context"
	"io"

	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
)

// Deprecated: Options is internal to Holdfast.
type Options = takeover.Options

// Deprecated: these constants are internal to Holdfast.
const (
	InTheWay   = takeover.ExitActionNeeded
	Incomplete = takeover.ExitReviewIncomplete
	Ready      = takeover.ExitReady
)

// Deprecated: Run is internal to Holdfast.
func Run(ctx context.Context, o Options, out io.Writer) (code int, err error) {
	return takeover.Run(ctx, o, out)
}
