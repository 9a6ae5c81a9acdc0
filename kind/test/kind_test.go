// Package kind tests where kind/up gets images from. The tests need root and
// docker, and reach no registry but their own, on loopback.
package kind

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// The node image that is made here stands in for the stock one. It runs on
// every host, so what the stock one asks of a host does not count.
const anyHost = "host_obstacle() { :; }\nmay_set_resources() { :; }\n"

func TestClusterOfPulledImagesNeedsNoKubernetesCompiled(t *testing.T) {
	quiet := registry.Logger(log.New(io.Discard, "", 0))
	s := newScripts(t, registry.New(quiet, registry.WithBlobHandler(registry.NewDiskBlobHandler(t.TempDir()))))
	s.run(t, `
publish_as() {
  docker tag "$1" "$2"
  docker push --quiet "$2"
  docker rmi "$2"
}
OFFLINE=1
ensure_images
publish_as "$NODE_IMAGE" "$(stock_node_image)"
publish_as "$NGINX_IMAGE" "$(mirrored "$NGINX_STOCK_IMAGE")"
publish_as "$(multus_image)" "$(mirrored "$MULTUS_STOCK_IMAGE:$(multus_version)")"`)

	// Docker still has nginx and Multus under their usual names.
	const names = "NGINX_IMAGE=pulled-nginx\nmultus_image() { echo pulled-multus:test; }\n"
	t.Cleanup(func() {
		s.run(t, names+`delete_cluster; xargs docker rmi "$NGINX_IMAGE" "$(multus_image)" <"$BUILD_DIR/pulled"`)
	})
	printed := s.run(t, anyHost+names+"main")
	for _, image := range []string{s.registry + "/kindest/node:", "nginx ", "Multus "} {
		if !strings.Contains(printed, "==> Pulling "+image) {
			t.Errorf("%s was not pulled", image)
		}
	}
	if strings.Contains(printed, "Compiling Kubernetes") {
		t.Error("Kubernetes was compiled")
	}
	s.run(t, names+`for node in $(nodes); do docker exec "$node" crictl inspecti nginx "$(multus_image)" >/dev/null; done`)
}

func TestOwnNodeImageServesWhereTheStockOneDoesNot(t *testing.T) {
	for _, c := range []struct {
		name, host, reason string
		registry           http.Handler
	}{
		{"RegistryIsAway", anyHost, "connection refused", nil},
		{"RegistryRefuses", anyHost, "denied", all(refuse)},
		{"RegistryDoesNotAnswer", anyHost, "the registry has sent nothing for 2 s", all(hang)},
		{"DownloadStops", anyHost, "the registry has sent nothing for 2 s", layers(hang)},
		{"HostWithholdsACapability", "may_set_resources() { false; }\n", "this host withholds CAP_SYS_RESOURCE", all(hang)},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScripts(t, c.registry)
			if c.name == "DownloadStops" {
				s.push(t, strings.TrimSpace(s.run(t, "stock_node_image")))
			}
			began := time.Now()
			printed := s.run(t, c.host+`
ANSWER_LIMIT=2 SILENCE_LIMIT=2
ensure_own_images() { [[ $NODE_IMAGE == "$(own_node_image)" ]] && echo 'our own'; }
ensure_images`)
			if took := time.Since(began); took > 20*time.Second {
				t.Errorf("it took %s", took)
			}
			if !strings.Contains(printed, "because the stock one cannot be used: ") || !strings.Contains(printed, c.reason) {
				t.Errorf("the reason %q is not given", c.reason)
			}
			if !strings.HasSuffix(printed, "our own\n") {
				t.Error("the image is not our own")
			}
		})
	}
}

func TestSlowDownloadIsNotCutOff(t *testing.T) {
	s := newScripts(t, layers(trickle))
	image := s.registry + "/slow:test"
	s.push(t, image)
	began := time.Now()
	s.run(t, "ANSWER_LIMIT=2 SILENCE_LIMIT=2\npull "+image+"\ndocker rmi "+image)
	if took := time.Since(began); took < 4*time.Second {
		t.Errorf("it took only %s, no longer than the limits", took)
	}
}

func TestMissingImagesAreBuiltAlthoughTheNodeImageExists(t *testing.T) {
	newScripts(t, nil).run(t, `
NGINX_IMAGE=missing-nginx NODE_IMAGE=present-node
multus_image() { echo missing-multus:test; }
image_of_files "$NODE_IMAGE" kind/image
ensure_own_images
docker rmi "$NODE_IMAGE" "$NGINX_IMAGE" "$(multus_image)"`)
}

func TestDownRemovesImagesThatAreBuiltOnEachOther(t *testing.T) {
	printed := newScripts(t, nil).run(t, `
source kind/down
IMAGE_LABEL=dev.holdfast.chain
count() { docker images --all --quiet --filter "label=$IMAGE_LABEL" | wc -l; }
image_of_files chain-0 kind/image
for i in {1..7}; do image_from "chain-$((i - 1))" "chain-$i" "$(mktemp -d)"; done
before=$(count)
remove_images
echo "$before before, $(count) after"`)
	if !strings.HasSuffix(printed, "\n8 before, 0 after\n") {
		t.Error("eight images were not built and removed")
	}
}

// scripts is a copy of kind/ whose build directory is empty.
type scripts struct{ dir, registry string }

// newScripts has the scripts pull from a registry that answers with h, or that
// is away where h is nil.
func newScripts(t *testing.T, h http.Handler) scripts {
	t.Helper()
	server := httptest.NewServer(h)
	if h == nil {
		server.Close()
	}
	t.Cleanup(server.CloseClientConnections)
	s := scripts{t.TempDir(), server.Listener.Addr().String()}
	if err := os.CopyFS(filepath.Join(s.dir, "kind"), os.DirFS("..")); err != nil {
		t.Fatal(err)
	}
	return s
}

// run runs a script with the functions of kind/up and returns what it prints.
func (s scripts) run(t *testing.T, script string) string {
	t.Helper()
	cmd := exec.Command("bash", "-c", "source kind/up\nmkdir -p \"$BUILD_DIR\"\nensure_docker\n"+script)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "KIND_REGISTRY="+s.registry, "KIND_CLUSTER=pulled",
		"KIND_NODE_IMAGE=", "KIND_KUBECONFIG=", "OFFLINE=")
	var printed strings.Builder
	cmd.Stdout = io.MultiWriter(&printed, t.Output())
	cmd.Stderr = t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return printed.String()
}

// push fills the registry with an image that docker has no part of.
func (s scripts) push(t *testing.T, image string) {
	t.Helper()
	ref, err := name.ParseReference(image)
	if err != nil {
		t.Fatal(err)
	}
	content, err := random.Image(3<<20, 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := remote.Write(ref, content); err != nil {
		t.Fatal(err)
	}
}

type answer func(w http.ResponseWriter, r *http.Request, whole http.Handler)

// layers is a registry that sends images' layers in its own way.
func layers(send answer) http.Handler {
	quiet := registry.Logger(log.New(io.Discard, "", 0))
	whole := registry.New(quiet)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
			send(w, r, whole)
		} else {
			whole.ServeHTTP(w, r)
		}
	})
}

// all is a registry that answers every request in one way.
func all(send answer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { send(w, r, nil) })
}

func refuse(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusForbidden)
	_, _ = io.WriteString(w, `{"errors":[{"code":"DENIED","message":"denied by this registry"}]}`)
}

func hang(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() }

func trickle(w http.ResponseWriter, r *http.Request, whole http.Handler) {
	line := time.NewTicker(50 * time.Millisecond)
	defer line.Stop()
	whole.ServeHTTP(slowWriter{w, line.C}, r)
}

// slowWriter sends 32 KiB at each tick of its line.
type slowWriter struct {
	http.ResponseWriter
	line <-chan time.Time
}

func (w slowWriter) Write(p []byte) (int, error) {
	written := 0
	for part := range slices.Chunk(p, 32<<10) {
		<-w.line
		n, err := w.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
