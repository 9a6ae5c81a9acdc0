package kind

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// host maps the name of a program to the shell script that stands in for it. An empty one is not installed.
type host map[string]string

// run runs a script in a copy of kind/, on a host that has root, Go and Docker Engine unless h differs. The PATH has
// only stand-ins and basic tools, so no daemon is asked.
func (h host) run(t *testing.T, script string) (printed string, succeeded bool) {
	t.Helper()
	dir, bin := t.TempDir(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.CopyFS(filepath.Join(dir, "kind"), os.DirFS("..")))
	for _, tool := range strings.Fields("cat dirname sed timeout tr uniq") {
		path, err := exec.LookPath(tool)
		must(err)
		must(os.Symlink(path, filepath.Join(bin, tool)))
	}
	programs := host{"uname": "echo Linux", "id": "echo 0", "go": ":", "docker": "echo 26.1.5", "dockerd": ":", "iptables": ":"}
	maps.Copy(programs, h)
	for name, text := range programs {
		if text != "" {
			must(os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755))
		}
	}
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + bin}
	out, err := cmd.CombinedOutput()
	if _, err := os.Stat(filepath.Join(dir, "build")); err == nil {
		t.Error("the script has begun to build")
	}
	return string(out), err == nil
}

func TestHostLearnsWhatItLacksBeforeAnythingIsBuilt(t *testing.T) {
	const sudo, daemon = `sudo env "PATH=$PATH" make demo`, "source kind/up; DOCKER_SETTINGS=none; check_host; check_daemon"
	for _, c := range []struct {
		name, script string
		host         host
		succeeds     bool
		says         []string
	}{
		{"Engine", daemon, nil, true, nil},
		{"NoDockerYet", "source kind/up; check_host", host{"docker": "", "dockerd": ""}, true, nil},
		{"MacOS", "kind/up", host{"uname": "echo Darwin"}, false, []string{"Linux virtual machine"}},
		{"GroupDocker", "kind/up", host{"id": "echo 1000"}, false, []string{"needs root", sudo}},
		{"SudoHidesGo", "SUDO_USER=ann kind/up", host{"go": ""}, false, []string{"Go 1.", "not on the PATH", sudo}},
		{"OldGo", "kind/up", host{"go": "echo 'go.mod requires a newer go' >&2; exit 1"}, false, []string{"requires a newer go", "go.dev/dl"}},
		{"PodmanWithoutRoot", "kind/up", host{"docker": "echo 'Client: Podman Engine'", "id": "echo 1000"}, false, []string{"is podman", "needs root"}},
		{"Desktop", "kind/up", host{"docker": "echo 'Server: Docker Desktop 4.49.0'"}, false, []string{"its own virtual machine"}},
		{"DesktopUnderSudo", "kind/up", host{"docker": "exit 1", "dockerd": "", "dpkg-query": "echo installed"}, false, []string{"package docker-ce."}},
		{"Rootless", "kind/up", host{"docker": "echo ' rootlesskit:'"}, false, []string{"is rootless"}},
		{"NoChain", daemon, host{"iptables": "exit 1"}, false, []string{"DOCKER-USER", "firewall-backend"}},
		{"Docker29", daemon, host{"docker": "echo 29.1.0 io.containerd.snapshotter.v1"}, true, []string{"allow-direct-routing", "containerd-snapshotter"}},
		{"NoApt", "source kind/up; ensure_packages missing_for_docker", host{"docker": "", "dockerd": ""}, false, []string{": dockerd docker ip jq script\n"}},
		{"Debian12", "source kind/up; install_packages docker.io", debian("git"), true, []string{"--no-remove docker.io\n"}},
		{"Debian13", "source kind/up; install_packages docker.io", debian("docker-cli"), true, []string{" docker.io docker-cli\n"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			printed, succeeded := c.host.run(t, c.script)
			if succeeded != c.succeeds || c.says == nil && printed != "" {
				t.Errorf("it has succeeded: %t, and printed:\n%s", succeeded, printed)
			}
			for _, want := range c.says {
				if !strings.Contains(printed, want) {
					t.Errorf("it does not say %q:\n%s", want, printed)
				}
			}
		})
	}
}

// debian is a host whose package docker.io recommends another one.
func debian(recommended string) host {
	return host{"dpkg": ":", "apt-get": `echo "$@"`, "apt-cache": "echo '  Recommends: " + recommended + "'"}
}
