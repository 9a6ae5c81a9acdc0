package cluster

import "context"

const loadRelease = `
set -euo pipefail
git archive "$2" | tar --extract --directory "$1"
if ! docker image inspect "holdfast:$2" >/dev/null 2>&1; then
	env -u MAKEFLAGS -u MAKELEVEL make --no-print-directory -C "$1" image IMAGE="holdfast:$2"
fi
kind/load "holdfast:$2"
for part in names workloads binaries; do source "kind/lib/$part.sh"; done
KIND_DIR=$1/kind PROGRAMS=$1/multus
if ! docker image inspect "$(multus_image)" >/dev/null 2>&1; then
	go -C "$KIND_DIR/programs" build -trimpath -ldflags '-s -w' -o "$PROGRAMS/" "${MULTUS_PROGRAMS[@]}"
	multus_workload_image
fi
kind/load "$(multus_image)"`

// LoadRelease extracts an earlier release into the directory tree, builds its image and that of its Multus,
// and copies them to the nodes.
func (c *Cluster) LoadRelease(ctx context.Context, release, tree string) error {
	_, err := run(c.Command(ctx, "bash", "-c", loadRelease, "bash", tree, release), "")
	return err
}
