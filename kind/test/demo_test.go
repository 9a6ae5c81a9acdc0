package kind

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// interruption kills `make demo` once it has printed a text, and a shell command then succeeds.
type interruption struct{ after, once string }

func TestDemoSurvivesInterruptions(t *testing.T) {
	const releaseIs = "build/bin/kubectl get secrets -n kube-system -o name -l owner=helm,status="
	t.Chdir("../..")
	t.Setenv("MAKEFLAGS", "")
	t.Setenv("KUBECONFIG", "build/kind/kubeconfig")
	shell(t, "kind/down")
	for _, i := range []interruption{
		{"==> Creating the cluster", "docker exec holdfast-worker true"},
		{"==> Copying holdfast:dev", "true"},
		{"~# helm upgrade", releaseIs + "pending-install | grep . && build/bin/kubectl get daemonset -n kube-system holdfast"},
		{"~# kubectl delete pod test-sts-0", "true"},
		{"~# helm upgrade", releaseIs + "pending-upgrade | grep ."},
		{"~# kubectl delete spiderippool", "true"},
	} {
		interrupt(t, i)
	}
	shell(t, "kind/pause") // An interrupted `make test` leaves the cluster like this.
	printed := strings.TrimSpace(shell(t, "make --no-print-directory demo"))
	if start, _, _ := strings.Cut(printed, "\n==> "); !strings.Contains(start, "keep their addresses") || !strings.Contains(start, "Spiderpool") {
		t.Errorf("the demo does not begin with what it shows, and whose page that is:\n%s", start)
	}
	last := printed[strings.LastIndexByte(printed, '\n')+1:]
	if !strings.HasPrefix(last, "export KUBECONFIG=") {
		t.Fatalf("the demo ends with %q", last)
	}
	t.Cleanup(func() { shell(t, last+"\nkubectl delete --ignore-not-found -f examples/lan.yaml") })
	shell(t, "unset KUBECONFIG\n"+last+"\nkubectl apply -f examples/lan.yaml\nkubectl rollout status statefulset/db --timeout 2m")
}

// interrupt runs the demo, and kills all its processes at once, so that none of them can clean up.
func interrupt(t *testing.T, i interruption) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	demo := exec.CommandContext(ctx, "make", "--no-print-directory", "demo")
	demo.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	demo.Cancel = func() error { return syscall.Kill(-demo.Process.Pid, syscall.SIGKILL) }
	out, err := demo.StdoutPipe()
	if demo.Stderr = demo.Stdout; err == nil {
		err = demo.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { cancel(); _ = demo.Wait() }() // The demo fails, because it is killed.
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if t.Log(lines.Text()); strings.HasPrefix(lines.Text(), i.after) {
			shell(t, "until { "+i.once+"; } &>/dev/null; do ((SECONDS < 120)); done")
			return
		}
	}
	t.Fatalf("the demo has ended before %q", i.after)
}

func shell(t *testing.T, script string) string {
	t.Helper()
	cmd := exec.Command("bash", "-ec", script)
	cmd.Stderr = os.Stderr
	printed, err := cmd.Output()
	if t.Log(string(printed)); err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return string(printed)
}
