package cluster

import "context"

const loadRelease = `
set -euo pipefail
git archive "$2" | tar --extract --directory "$1"
if ! docker image inspect "holdfast:$2" >/dev/null 2>&1; then
	env -u MAKEFLAGS -u MAKELEVEL make --no-print-directory -C "$1" image IMAGE="holdfast:$2"
fi
kind/load "holdfast:$2"`

// LoadRelease extracts an earlier release into the directory tree, builds its image, and copies the image to
// the nodes.
func (c *Cluster) LoadRelease(ctx context.Context, release, tree string) error {
	_, err := run(c.Command(ctx, "bash", "-c", loadRelease, "bash", tree, release), "")
	return err
}
