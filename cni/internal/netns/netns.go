// Package netns opens network namespaces, locks them against other processes, retries netlink dumps that
// concurrent changes interrupt, and closes sockets without waiting for the kernel.
package netns

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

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
func Dump[T any](list func() (T, error)) (all T, err error) {
	for range maxDumpAttempts {
		all, err = list()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

// Socket is an open socket.
type Socket interface {
	syscall.Conn
	io.Closer
}

// CloseInBackground closes a socket, and leaves it to a kernel thread to release it.
//
// The thread that drops the last reference to a packet socket waits for an RCU grace period, which takes 5 to 20 ms.
// The same holds for a netfilter socket after a deletion. A goroutine cannot hide that wait, because the runtime
// waits until all threads of the plugin have exited. So the function queues the socket's descriptor on a unix
// socket, together with that unix socket's own descriptor, and closes all of them. The kernel's garbage collector
// for descriptors in flight (net/unix/garbage.c) then drops the last reference. That collector runs in a work
// queue since Linux 6.9. On older kernels, or if a step fails, the caller waits as in a plain close.
func CloseInBackground(socket Socket) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		socket.Close()
		return
	}
	sender, receiver := pair[0], pair[1]
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.Sendmsg(sender, []byte{0}, unix.UnixRights(int(fd), receiver), nil, unix.MSG_DONTWAIT)
		})
	}
	socket.Close()
	unix.Close(receiver)
	unix.Close(sender) // The release of a unix socket starts the collector, so the sender is closed last.
}
