package kind

import (
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
)

// reader types the commands of the manual, with its own values for the placeholders.
type reader struct {
	*testing.T
	dir    string
	env    []string
	values *strings.Replacer
	// blocks are the code blocks that have not been used yet.
	blocks map[place][]string
}

type place struct{ page, heading, language string }

// terminal adapts two programs to a registry on loopback, which has no TLS and which nodes do not reach.
const terminal = `
helm() { if [[ $* == *oci://* ]]; then command helm "$@" --plain-http; else command helm "$@"; fi; }
make() { command make "$@" && kind load image-archive --name holdfast build/release/holdfast-images-*.tar; }
`

// presentNetwork is the network that the cluster has before Holdfast. A node's subnet follows from its address.
const presentNetwork = `
own=$(ip -json -4 address show eth0 | jq -r '.[0].addr_info[0].local')
subnet=10.250.${own##*.}.0/24
for other in $(seq 2 15); do
  [ "$other" = "${own##*.}" ] || ip route replace "10.250.$other.0/24" via "${own%.*}.$other"
done
mkdir -p /etc/cni/net.d
jq -n --arg subnet "$subnet" '{cniVersion: "1.0.0", name: "present", plugins: [{type: "ptp", ipMasq: true,
  ipam: {type: "host-local", subnet: $subnet, routes: [{dst: "0.0.0.0/0"}]}}]}' >/etc/cni/net.d/50-present.conflist`

func newReader(t *testing.T, pages ...string) *reader {
	root, err := filepath.Abs("../..")
	r := &reader{T: t, dir: t.TempDir(), blocks: map[place][]string{}}
	r.must(err)
	for _, page := range pages {
		text, err := os.ReadFile(filepath.Join(root, page))
		r.must(err)
		r.read(page, string(text))
	}
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	host, bin := server.Listener.Addr().String(), t.TempDir()
	r.values = strings.NewReplacer("registry.example", host, "CHART", "oci://"+host+"/team/charts/holdfast --version 0.6.0",
		"SPIDERPOOL", "./spiderpool", "NAMESPACE", "kube-system", "COMMIT", "HEAD", "/usr/local/bin", bin, "amd64", runtime.GOARCH,
		"https://github.com/holdfast-ipam/holdfast", `"$ROOT" holdfast`)
	r.env = append(os.Environ(), "ROOT="+root, "ARCH="+runtime.GOARCH, "MAKEFLAGS=",
		"PATH="+bin+":"+root+"/build/bin:"+os.Getenv("PATH"), "KUBECONFIG="+root+"/build/kind/kubeconfig")
	return r
}

// replaceCluster creates a kind cluster that has a network and no Holdfast, and removes it at the end.
func (r *reader) replaceCluster() {
	r.Cleanup(func() {
		if !r.Failed() { // or it stays for a look
			r.run(`"$ROOT/kind/down"`)
		}
	})
	r.run(`"$ROOT/kind/down"; "$ROOT/kind/up"`)
	r.onNodes(presentNetwork)
	r.run("kubectl -n kube-system rollout status deployment/coredns --timeout 3m")
}

// read adds the code blocks of a page.
func (r *reader) read(page, text string) {
	heading := ""
	for i, part := range strings.Split(text, "```") {
		if i%2 == 0 {
			for line := range strings.Lines(part) {
				if strings.HasPrefix(line, "#") {
					heading = strings.Trim(line, "# \n")
				}
			}
			continue
		}
		language, block, _ := strings.Cut(part, "\n")
		at := place{page, heading, language}
		r.blocks[at] = append(r.blocks[at], strings.TrimRight(block, " \n"))
	}
}

// next returns the next code block below a heading.
func (r *reader) next(page, heading, language string) string {
	r.Helper()
	at := place{page, heading, language}
	left := r.blocks[at]
	if len(left) == 0 {
		r.Fatalf("%v has no further code block", at)
	}
	r.blocks[at] = left[1:]
	return r.values.Replace(left[0])
}

func (r *reader) types(page, heading string) string {
	r.Helper()
	return r.run(r.next(page, heading, ""))
}

func (r *reader) onNodes(script string) {
	r.Helper()
	r.run(`for node in $(kind get nodes --name holdfast); do docker exec "$node" bash -ec "$0"; done`, script)
}

func (r *reader) run(script string, args ...string) string {
	r.Helper()
	began := time.Now()
	cmd := exec.Command("bash", append([]string{"-eo", "pipefail", "-c", terminal + script}, args...)...)
	cmd.Dir, cmd.Env = r.dir, r.env
	out, err := cmd.CombinedOutput()
	r.Logf("%.0f s: %s", time.Since(began).Seconds(), script)
	if err != nil {
		r.Fatalf("%q: %v\n%s", args, err, out)
	}
	return string(out)
}

func (r *reader) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}
