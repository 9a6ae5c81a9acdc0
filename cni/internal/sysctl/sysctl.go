// Package sysctl reads and writes the network sysctls in the namespace of the calling thread. A name is a path
// below /proc/sys/net, such as ipv4/conf/eth0/arp_notify.
package sysctl

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"golang.org/x/sys/unix"
)

// The files are not opened with package os, which would register each of them with the runtime's poller. That
// triples the system calls, and an ADD sets more than a dozen sysctls.
const root = "/proc/sys/net/"

// OfInterface returns the name of an interface's sysctl. The family is "ipv4" or "ipv6".
func OfInterface(family, ifname, setting string) string {
	return family + "/conf/" + ifname + "/" + setting
}

// Get returns the value of a numeric sysctl. The error wraps fs.ErrNotExist if the kernel has no such sysctl.
func Get(name string) (string, error) {
	var text [32]byte
	n, err := transfer(name, unix.O_RDONLY, unix.Read, text[:])
	if err != nil {
		return "", fmt.Errorf("read net/%s: %w", name, err)
	}
	return strings.TrimSpace(string(text[:n])), nil
}

// Set writes a sysctl. The error wraps fs.ErrNotExist if the kernel has no such sysctl.
func Set(name, value string) error {
	if _, err := transfer(name, unix.O_WRONLY, unix.Write, []byte(value)); err != nil {
		return fmt.Errorf("set net/%s to %s: %w", name, value, err)
	}
	return nil
}

// SetIfPresent writes a sysctl, unless it is missing because the kernel lacks the IP version or the interface.
func SetIfPresent(name, value string) error {
	if err := Set(name, value); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// transfer opens a sysctl's file, and reads or writes it once.
func transfer(name string, mode int, readOrWrite func(int, []byte) (int, error), text []byte) (int, error) {
	fd, err := unix.Open(root+name, mode|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	return readOrWrite(fd, text)
}
