package panics

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestPanicPassesAContextWithoutAGuard(t *testing.T) {
	defer func() {
		if cause := recover(); cause != "a bug" {
			t.Errorf("the caller sees %v", cause)
		}
	}()
	Run(t.Context(), "work", "key", func() { panic("a bug") })
}

func TestPanicIsAnErrorAndIsLoggedWithoutTheContentOfItsObject(t *testing.T) {
	var log strings.Builder
	guard := NewGuard(slog.New(slog.NewTextHandler(&log, nil)))
	object := &metav1.ObjectMeta{Namespace: "tenant", Name: "web", Annotations: map[string]string{"key": "confidential"}}
	err := AsError(WithGuard(t.Context(), guard), "work", object, func() error { panic("a bug") })()
	if !errors.Is(err, ErrRecovered) || guard.Count() != 1 {
		t.Errorf("got %v, and the count %d", err, guard.Count())
	}
	for text, want := range map[string]bool{LogMessage: true, "tenant/web": true, "a bug": true, t.Name(): true, "confidential": false} {
		if strings.Contains(log.String(), text) != want {
			t.Errorf("want %t for %q in %s", want, text, &log)
		}
	}
}
