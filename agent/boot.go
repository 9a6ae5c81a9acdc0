package agent

import (
	"errors"
	"fmt"
	"hash/fnv"
	"os"

	"golang.org/x/sys/unix"
)

// readBootID returns a value that changes when the node boots, and not otherwise, or "" if there is none. A node that
// is a container keeps its host's kernel. So the value also covers the node's network namespace, which the agent is in.
func readBootID() string {
	kernel, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer unix.Close(socket)
	namespace, err := unix.GetsockoptUint64(socket, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	if err != nil && !errors.Is(err, unix.ENOPROTOOPT) { // Linux has the option since 5.14.
		return ""
	}
	hash := fnv.New64a()
	fmt.Fprintf(hash, "%s%d", kernel, namespace)
	return fmt.Sprintf("%x", hash.Sum64())
}
