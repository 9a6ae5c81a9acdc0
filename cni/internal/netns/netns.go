// Package netns opens network namespaces, locks them against other processes, retries netlink dumps that
// concurrent changes interrupt, and closes sockets without waiting for the kernel.
package netns

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// maxDumpAttempts limits how often Dump repeats an interrupted dump.
const maxDumpAttempts = 20

// Open opens the network namespace at path. The error wraps fs.ErrNotExist if
// there is none.
func Open(path string) (ns.NetNS, error) {
	n, err := ns.GetNS(path)
	_, missing := errors.AsType[ns.NSPathNotExistErr](err)
	// During teardown, the runtime briefly leaves a plain file at the path.
	if _, file := errors.AsType[ns.NSPathNotNSErr](err); missing || file {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("open the network namespace %s: %w", path, err)
	}
	return n, nil
}

// Netlink opens a netlink socket in the namespace.
func Netlink(n ns.NetNS) (*netlink.Handle, error) {
	return netlink.NewHandleAt(netns.NsHandle(n.Fd()), unix.NETLINK_ROUTE)
}

// Lock takes an exclusive lock on the namespace, and waits while another process holds it. The flock is on
// the namespace itself: it leaves no file behind, and is released however the process exits.
func Lock(n ns.NetNS) error { return flock(n, unix.LOCK_EX) }

// LockShared takes a lock that only excludes the holder of [Lock]. A later call of Lock releases the shared lock
// before it waits.
func LockShared(n ns.NetNS) error { return flock(n, unix.LOCK_SH) }

func flock(n ns.NetNS, kind int) error {
	for {
		err := unix.Flock(int(n.Fd()), kind)
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("lock the network namespace: %w", err)
		}
	}
}

// Unlock releases the lock. Closing the namespace does too.
func Unlock(n ns.NetNS) { _ = unix.Flock(int(n.Fd()), unix.LOCK_UN) }

// Dump calls list, a netlink dump such as LinkList, and retries it while concurrent changes interrupt the
// dump.
func Dump[T any](list func() ([]T, error)) (all []T, err error) {
	for range maxDumpAttempts {
		all, err = list()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}
