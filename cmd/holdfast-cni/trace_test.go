package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"github.com/containernetworking/plugins/pkg/ns"
	"golang.org/x/sys/unix"
)

// The tests of this package observe a plugin's netlink traffic with ptrace(2). The plugin is the real binary, and
// it stands still while a test looks at a request, so the result does not depend on timing.

// netlinkSocket is a netlink socket that a plugin has opened.
type netlinkSocket struct {
	protocol int
	// onNode is set if the socket belongs to the node's network namespace.
	onNode bool
	// lastRequest is the request to which the next received messages belong.
	lastRequest *netlinkRequest
}

// netlinkRequest is what a plugin sends in one system call. The header belongs to the first message.
type netlinkRequest struct {
	socket *netlinkSocket
	header syscall.NlMsghdr
	// receivedBytes is the size of the answer.
	receivedBytes int
	// interrupted is set if a concurrent change has interrupted the dump, so that the plugin repeats it.
	interrupted bool
}

func (r *netlinkRequest) isDump() bool { return r.header.Flags&unix.NLM_F_DUMP == unix.NLM_F_DUMP }

func (r *netlinkRequest) isTransaction() bool {
	return r.socket.protocol == unix.NETLINK_NETFILTER && r.header.Type == unix.NFNL_MSG_BATCH_BEGIN
}

// netlinkTrace records the netlink traffic of one run of a plugin.
type netlinkTrace struct {
	sockets  []*netlinkSocket
	requests []*netlinkRequest
	// calls counts the system calls of all kinds that the plugin's work causes.
	calls int

	beforeRequest func(*netlinkRequest)
	nodeNetns     string
	memory        *os.File
	socketByFD    map[uint64]*netlinkSocket
	callByThread  map[int]syscallInfo
}

// syscallInfo is the kernel's struct ptrace_syscall_info. value is the number of the call at its entry, and the
// result at its exit.
type syscallInfo struct {
	op    uint8
	_     [23]byte
	value int64
	args  [6]uint64
}

// trace runs the coordinator for an interface of the pod, and fails the test unless the plugin succeeds. If
// beforeRequest is not nil, trace calls it before the kernel sees a request.
func (p *pod) trace(t *testing.T, verb, name string, beforeRequest func(*netlinkRequest)) *netlinkTrace {
	t.Helper()
	stdin, env := p.invocation(verb, name, "")
	return tracePlugin(t, p.node.Path, "coordinator", stdin, env, beforeRequest)
}

// tracePlugin is trace for any plugin, on the node with this network namespace.
func tracePlugin(t *testing.T, nodeNetns, plugin, stdin string, env []string, beforeRequest func(*netlinkRequest)) *netlinkTrace {
	t.Helper()
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "stdin"), []byte(stdin), 0o600))
	input, err := os.Open(filepath.Join(dir, "stdin"))
	must(t, err)
	defer input.Close()
	output, err := os.Create(filepath.Join(dir, "output"))
	must(t, err)
	defer output.Close()

	// Only the thread that starts a process can trace it. If the test fails, the thread ends and the kernel kills
	// the plugin.
	runtime.LockOSThread()
	pid := startInNamespace(t, nodeNetns, filepath.Join(bin, plugin), &syscall.ProcAttr{
		Env: env, Files: []uintptr{input.Fd(), output.Fd(), output.Fd()}, Sys: &syscall.SysProcAttr{Ptrace: true, Setpgid: true},
	})
	tr := &netlinkTrace{beforeRequest: beforeRequest, socketByFD: map[uint64]*netlinkSocket{}, callByThread: map[int]syscallInfo{}}
	status := tr.followProcess(t, pid)
	runtime.UnlockOSThread()
	if status.ExitStatus() != 0 {
		printed, _ := os.ReadFile(output.Name())
		t.Fatalf("%s ended with the status %#x and printed %s", plugin, status, printed)
	}
	return tr
}

// startInNamespace starts a program in a network namespace, as a child of the calling thread.
func startInNamespace(t *testing.T, path, program string, attr *syscall.ProcAttr) (pid int) {
	t.Helper()
	home, err := ns.GetCurrentNS()
	must(t, err)
	defer home.Close()
	target, err := ns.GetNS(path)
	must(t, err)
	defer target.Close()
	must(t, target.Set())
	attr.Env = (&exec.Cmd{Env: attr.Env}).Environ() // The last of several values of a variable wins.
	pid, err = syscall.ForkExec(program, []string{program}, attr)
	must(t, errors.Join(err, home.Set()))
	return pid
}

// followProcess records the system calls of all threads of a process, until the process ends.
func (tr *netlinkTrace) followProcess(t *testing.T, pid int) unix.WaitStatus {
	t.Helper()
	awaitThread(t, pid) // The process stops after its execve.
	must(t, unix.PtraceSetOptions(pid, unix.PTRACE_O_TRACESYSGOOD|unix.PTRACE_O_TRACECLONE|unix.PTRACE_O_EXITKILL))
	var err error
	tr.memory, err = os.Open(fmt.Sprintf("/proc/%d/mem", pid))
	must(t, err)
	defer tr.memory.Close()
	tr.nodeNetns = netnsOfThread(t, pid)
	must(t, unix.PtraceSyscall(pid, 0))
	for {
		thread, status := awaitThread(t, pid)
		if !status.Stopped() {
			if thread == pid {
				return status
			}
			continue
		}
		signal := status.StopSignal()
		switch signal {
		case unix.SIGTRAP | 0x80:
			tr.recordSyscallStop(t, thread)
			signal = 0
		case unix.SIGTRAP, unix.SIGSTOP: // The process has started a thread.
			signal = 0
		}
		_ = unix.PtraceSyscall(thread, int(signal)) // The thread may have ended with its process.
	}
}

// awaitThread waits until a thread of a traced process stops or ends. The process leads its own group, because
// a wait for any child would take the children that other tests have started on the calling thread.
func awaitThread(t *testing.T, pid int) (thread int, status unix.WaitStatus) {
	t.Helper()
	for {
		thread, err := unix.Wait4(-pid, &status, unix.WALL|unix.WNOTHREAD, nil)
		if !errors.Is(err, unix.EINTR) {
			must(t, err)
			return thread, status
		}
	}
}

func netnsOfThread(t *testing.T, thread int) string {
	t.Helper()
	name, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", thread))
	must(t, err)
	return name
}

// recordSyscallStop records the entry into a system call, or the exit from it.
func (tr *netlinkTrace) recordSyscallStop(t *testing.T, thread int) {
	t.Helper()
	var info syscallInfo
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread), unsafe.Sizeof(info), uintptr(unsafe.Pointer(&info)), 0, 0)
	switch {
	case errno == unix.ESRCH: // The thread has ended with its process.
	case errno != 0:
		t.Fatalf("read a system call, which needs Linux 5.3: %v", errno)
	case info.op == unix.PTRACE_SYSCALL_INFO_ENTRY:
		tr.callByThread[thread] = info
		if isWork(info.value) {
			tr.calls++
		}
		tr.recordEntry(t, info)
	case info.op == unix.PTRACE_SYSCALL_INFO_EXIT && info.value >= 0:
		tr.recordResult(t, thread, tr.callByThread[thread], int(info.value))
	}
}

// isWork reports whether a system call is not one of those with which Go's runtime manages threads, signals and
// memory, or polls. Their number depends on timing.
func isWork(number int64) bool {
	switch number {
	case unix.SYS_FUTEX, unix.SYS_NANOSLEEP, unix.SYS_SCHED_YIELD, unix.SYS_EPOLL_PWAIT, unix.SYS_CLONE, unix.SYS_EXIT, unix.SYS_GETTID,
		unix.SYS_GETPID, unix.SYS_TGKILL, unix.SYS_RT_SIGACTION, unix.SYS_RT_SIGPROCMASK, unix.SYS_RT_SIGRETURN, unix.SYS_SIGALTSTACK,
		unix.SYS_MMAP, unix.SYS_MUNMAP, unix.SYS_MADVISE, unix.SYS_PRCTL, unix.SYS_SCHED_GETAFFINITY, unix.SYS_PREAD64, unix.SYS_RESTART_SYSCALL:
		return false
	}
	return true
}

func (tr *netlinkTrace) recordEntry(t *testing.T, call syscallInfo) {
	t.Helper()
	socket := tr.socketByFD[call.args[0]]
	if socket == nil {
		return
	}
	switch call.value {
	case unix.SYS_CLOSE:
		delete(tr.socketByFD, call.args[0])
	case unix.SYS_SENDTO, unix.SYS_SENDMSG:
		request := &netlinkRequest{socket: socket}
		_, err := binary.Decode(tr.readBuffer(t, call, unix.NLMSG_HDRLEN), binary.NativeEndian, &request.header)
		must(t, err)
		socket.lastRequest, tr.requests = request, append(tr.requests, request)
		if tr.beforeRequest != nil {
			tr.beforeRequest(request)
		}
	}
}

func (tr *netlinkTrace) recordResult(t *testing.T, thread int, call syscallInfo, result int) {
	t.Helper()
	if call.value == unix.SYS_SOCKET && call.args[0] == unix.AF_NETLINK {
		socket := &netlinkSocket{protocol: int(call.args[2]), onNode: netnsOfThread(t, thread) == tr.nodeNetns}
		tr.socketByFD[uint64(result)], tr.sockets = socket, append(tr.sockets, socket)
		return
	}
	flags, receives := map[int64]uint64{unix.SYS_RECVFROM: call.args[3], unix.SYS_RECVMSG: call.args[2]}[call.value]
	socket := tr.socketByFD[call.args[0]]
	if socket == nil || !receives || flags&unix.MSG_PEEK != 0 {
		return
	}
	messages, err := syscall.ParseNetlinkMessage(tr.readBuffer(t, call, (result+3)&^3))
	must(t, err)
	request := socket.lastRequest
	request.receivedBytes += result
	for _, m := range messages {
		request.interrupted = request.interrupted || m.Header.Flags&unix.NLM_F_DUMP_INTR != 0
	}
}

// readBuffer returns the first bytes of the buffer that a system call sends or fills.
func (tr *netlinkTrace) readBuffer(t *testing.T, call syscallInfo, length int) []byte {
	t.Helper()
	read := func(address uint64, length int) []byte {
		data := make([]byte, length)
		_, err := tr.memory.ReadAt(data, int64(address))
		must(t, err)
		return data
	}
	address := call.args[1]
	if call.value == unix.SYS_SENDMSG || call.value == unix.SYS_RECVMSG {
		vector := binary.NativeEndian.Uint64(read(address+uint64(unsafe.Offsetof(unix.Msghdr{}.Iov)), 8))
		address = binary.NativeEndian.Uint64(read(vector, 8))
	}
	return read(address, length)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
