//go:build e2e

//scenario:covers cmd/kubectl-holdfast/internal/command/ cmd/kubectl-holdfast/internal/reader/ internal/diagnose/nodeinfo/

package e2e

import (
	"archive/zip"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestReleaseOfARetainedAddressTakesThePodsOtherOneOnlyWithAFlag(t *testing.T) {
	s := begin(t, "release")
	first, second := s.pool("first", "10.6.159.1"), s.poolIn("second", "10.7.159.0/24", "", "10.7.159.1")
	s.statefulSet("db", 1, template("db", first, attached([]string{s.lan()},
		forInterface{Interface: "eth0", IPv4: []string{first}}, forInterface{Interface: "net1", IPv4: []string{second}})))
	s.must(s.kubectl("", "annotate", "statefulset", "db", "holdfast.dev/address-retention={whenScaled: Retain}"))
	s.ready("db", 1)
	s.scale("statefulset/db", 0)
	s.ready("db", 0)

	for _, flag := range []string{"--dry-run", "--dry-run=none"} {
		s.prints("release 10.7.159.1 "+flag, 1, `10\.7\.159\.1 is not released: .* 10\.6\.159\.1 \(eth0\).* add --with-others`)
	}
	s.prints("release 10.7.159.1 --with-others --dry-run", 0, `10\.7\.159\.1 released \(dry run\)`, `10\.6\.159\.1 \(eth0\) released \(dry run\)`)
	s.prints("show pod/db-0", 0, `10\.6\.159\.1 \S+ kept`, `10\.7\.159\.1 \S+ kept`)

	s.prints("release 10.7.159.1 --with-others", 0, `10\.7\.159\.1 released:`, `10\.6\.159\.1 \(eth0\) released with it`)
	s.counts(grace, first, 0)
	s.counts(grace, second, 0)
}

func TestReportHasNoPasswordThatTheKubeletQuotes(t *testing.T) {
	s := begin(t, "report")
	const password = "e2e-hunter2"
	pod := s.bare("cache", template("cache", s.pool("p", "10.6.159.11"), func(t *corev1.PodTemplateSpec) {
		t.Spec.Containers[0].ReadinessProbe = &corev1.Probe{PeriodSeconds: 1,
			Exec: &corev1.ExecAction{Command: []string{"/absent/redis-cli-" + password, "-a", password, "ping"}}}
	}))
	s.await(patience, "an event of the kubelet has the password", func(ctx context.Context) error {
		warnings, err := s.cluster.Warnings(ctx, pod)
		if i := slices.IndexFunc(warnings, func(text string) bool { return strings.Contains(text, password) }); i >= 0 {
			s.Log(warnings[i])
			return nil
		}
		return errors.Join(err, errors.New("none has it yet"))
	})

	path := filepath.Join(t.TempDir(), "report.zip")
	s.prints("report --to "+path, 0)
	archive, err := zip.OpenReader(path)
	s.must(err)
	defer archive.Close()
	for _, file := range archive.File {
		if strings.Contains(readFromZIP(t, path, file.Name), password) {
			t.Errorf("%s has the password", file.Name)
		}
	}
	s.Logf("%d files were searched for the password", len(archive.File))
	if !strings.Contains(readFromZIP(t, path, "objects/pods.json"), "10.6.159.11") {
		t.Error("the report lacks the pod")
	}
}
