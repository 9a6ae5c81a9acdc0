package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// checkout is a repository whose Makefile notes each target that it makes.
type checkout struct {
	*testing.T
	soak
	printed bytes.Buffer
}

const makefile = `
first second pages:
	@echo $@$(ONLY) >>build/made
	@test ! -e build/break-$@
skipping:
	@echo '{"Action":"skip","Package":"p","Test":"TestA"}' >$(RESULTS)/a.json
hanging:
	@echo begun; tail -f /dev/null
`

func newCheckout(t *testing.T) *checkout {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_SYSTEM", os.DevNull)
	c := &checkout{T: t}
	c.soak = soak{runner: &runner{dir: t.TempDir(), out: &c.printed}, ledger: ledger(filepath.Join(t.TempDir(), "state", "soak"))}
	c.has(makes("first", "first"), makes("second", "second").onCluster(), makes("pages", "pages"))
	c.git("init", "--quiet")
	for file, text := range map[string]string{
		"Makefile": makefile, ".gitignore": "/build/", "code.go": "package code", "docs/page.md": "# Page", "build/made": "",
		"kind/pause": "#!/bin/sh\necho \"${1:---pause}\" >>build/cluster\n",
	} {
		c.write(file, text)
	}
	c.commit()
	return c
}

func (c *checkout) has(parts ...part) { c.parts = func(uint32) []part { return parts } }

func (c *checkout) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatalf("%v, after:\n%s", err, &c.printed)
	}
}

func (c *checkout) write(file, text string) {
	c.Helper()
	path := filepath.Join(c.dir, file)
	c.must(os.MkdirAll(filepath.Dir(path), 0o755))
	c.must(os.WriteFile(path, []byte(text), 0o755))
}

func (c *checkout) git(args ...string) string {
	c.Helper()
	printed, err := output(c.Context(), c.dir, "git", append([]string{"-c", "user.name=x", "-c", "user.email=x@example.com"}, args...)...)
	c.must(err)
	return strings.TrimSpace(printed)
}

func (c *checkout) commit() (id string) {
	c.Helper()
	c.git("add", "--all")
	c.git("commit", "--quiet", "--message", "change")
	return c.git("rev-parse", "HEAD")
}

// noted fails the test unless a file has got these words since the last call.
func (c *checkout) noted(file, want string) {
	c.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, file))
	c.must(err)
	if got := strings.Join(strings.Fields(string(text)), " "); got != want {
		c.Errorf("%s has %q, want %q", file, got, want)
	}
	c.write(file, "")
}

// says fails the test unless the output since the last call has these texts, whatever the blanks between words.
func (c *checkout) says(texts ...string) {
	c.Helper()
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(c.printed.String()), " "), text) {
			c.Errorf("the output lacks %q:\n%s", text, &c.printed)
		}
	}
	c.printed.Reset()
}
