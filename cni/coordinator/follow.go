package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// followRouters applies [planLearned] in each pod that has a further interface whose request isDue. It returns one line
// for each pod that it has changed, and the first error. It takes no lock of the node, and so delays no other pod.
func (u *Upkeep) followRouters(isDue func(requestFile) bool) (changes []string, firstErr error) {
	due := listRequestFiles(u.Requests, func(f requestFile) bool { return f.ifName != defaultFirstNICName && isDue(f) })
	if len(due) == 0 {
		return nil, nil
	}
	names, _ := os.ReadDir(u.netnsDir) // [Upkeep.reconcilePods] reports the error.
	for _, name := range names {
		path := filepath.Join(u.netnsDir, name.Name())
		var file unix.Stat_t
		if unix.Stat(path, &file) != nil || !slices.ContainsFunc(due, func(f requestFile) bool { return f.netnsInode == strconv.FormatUint(file.Ino, 10) }) {
			continue
		}
		done, err := u.followRoutersOf(path)
		if len(done) > 0 {
			changes = append(changes, fmt.Sprintf("in the pod in %s, after an advertisement: %s", name.Name(), strings.Join(done, ", ")))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENODEV) { // The pod may have ended.
			firstErr = cmp.Or(firstErr, fmt.Errorf("route what the pod in %s has learned from routers: %w", name.Name(), err))
		}
	}
	return changes, firstErr
}

func (u *Upkeep) followRoutersOf(path string) (changes []string, err error) {
	pod, err := openPod(path)
	if err != nil {
		return nil, err
	}
	defer pod.close()
	if err := netns.Lock(pod.netns); err != nil {
		return nil, err
	}
	now, err := pod.readSnapshotWithoutNeighbours()
	if err != nil {
		return nil, err
	}
	var names []string
	toNode, chosen := podVethName, ""
	for _, r := range u.loadSavedAddRequests(pod.inode(), now, nil) {
		if r.tunePodRoutes && r.ifName != r.firstNIC {
			names = append(names, r.firstNIC, r.ifName)
		}
		if r.tunePodRoutes && r.ifName == r.defaultRouteNIC {
			chosen = r.ifName
		}
		if now.link(podVethName) == nil {
			toNode = r.firstNIC
		}
	}
	plan := planLearned(now, names, toNode, chosen)
	return plan.describeChanges(now), plan.applyRouting(pod, now)
}
