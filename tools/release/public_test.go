package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

// tokenRegistry is a registry that, like ghcr.io, wants a bearer token for every request. Without a login, it
// hands out tokens only for pulls from public repositories.
type tokenRegistry struct {
	http.Handler
	public sync.Map
}

func (g *tokenRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const denied = `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`
	switch {
	case r.URL.Path == "/token":
		_, isPublic := g.public.Load(r.FormValue("scope"))
		if _, password, _ := r.BasicAuth(); password != "secret" && !isPublic {
			http.Error(w, denied, http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, `{"token":"granted"}`)
	case r.Header.Get("Authorization") != "Bearer granted":
		w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="http://%s/token",service="test"`, r.Host))
		http.Error(w, denied, http.StatusUnauthorized)
	default:
		g.Handler.ServeHTTP(w, r)
	}
}

func newRegistry() http.Handler { return registry.New(registry.Logger(log.New(io.Discard, "", 0))) }

func TestReleaseThatNeedsALoginFailsTheLastCheck(t *testing.T) {
	r, guarded := small(t), &tokenRegistry{Handler: newRegistry()}
	server := httptest.NewServer(guarded)
	t.Cleanup(server.Close)
	host := strings.Replace(server.Listener.Addr().String(), "127.0.0.1", "localhost", 1)
	r.registry = host + "/team"
	// The login of docker serves for the images and for helm. The check must not use it.
	config := t.TempDir()
	login := fmt.Sprintf(`{"auths":{%q:{"auth":"dXNlcjpzZWNyZXQ="}}}`, host) // The value is user:secret.
	if err := os.WriteFile(filepath.Join(config, "config.json"), []byte(login), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("DOCKER_CONFIG", config)
	t.Setenv("HELM_CONFIG_HOME", t.TempDir())
	r.pack(t)
	if err := r.push(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, repository := range []string{ownImage, multusImage, "charts/holdfast"} {
		want := r.image(repository) + " cannot be pulled without a login. Make the repository public"
		if err := r.checkPublic(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("while %s is private, the check says %v", repository, err)
		}
		guarded.public.Store("repository:team/"+repository+":pull", true)
	}
	if err := r.checkPublic(t.Context()); err != nil {
		t.Errorf("all is public: %v", err)
	}
	r.version = "9.9.9"
	if err := r.checkPublic(t.Context()); err == nil || strings.Contains(err.Error(), "login") {
		t.Errorf("for a version that was never pushed, the check says %v", err)
	}
}

func TestPrivatePackageOnGitHubIsNamedWithItsSettingsPage(t *testing.T) {
	tag, err := name.NewTag("ghcr.io/team/charts/holdfast:1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	const page = "https://github.com/orgs/team/packages/container/charts%2Fholdfast/settings"
	if err := explainFailedPull(tag, &transport.Error{StatusCode: http.StatusForbidden}); !strings.Contains(err.Error(), page) {
		t.Errorf("the error is %v", err)
	}
}

func TestImagesAndChartNameTheRepositoryThatPublishesThem(t *testing.T) {
	r, server := small(t), httptest.NewServer(newRegistry())
	t.Cleanup(server.Close)
	r.registry, r.url = server.Listener.Addr().String()+"/team", "https://github.com/Team/fork/releases/download/v1.2.3"
	r.pack(t)
	if err := r.push(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, repository := range []string{ownImage, multusImage, "charts/holdfast"} {
		tag, err := name.NewTag(r.image(repository))
		if err != nil {
			t.Fatal(err)
		}
		found, err := remote.Get(tag, remote.WithContext(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(found.Manifest), `"org.opencontainers.image.source":"https://github.com/Team/fork"`) {
			t.Errorf("%s has the manifest %s", tag, found.Manifest)
		}
	}
}
