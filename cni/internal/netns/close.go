package netns

import (
	"io"
	"syscall"

	"golang.org/x/sys/unix"
)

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
