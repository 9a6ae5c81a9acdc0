package kube

import (
	"log/slog"
	"time"

	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// rememberedWarnings and warningPause limit the repetition of a warning.
const rememberedWarnings, warningPause = 256, 24 * time.Hour

// NewWarningLogger returns a handler that logs each of the API server's warnings once a day. client-go's would log some
// with every write, such as the one about the name of Spiderpool's finalizer.
func NewWarningLogger(log *slog.Logger) rest.WarningHandler {
	return warningLogger{log, cache.NewLRUExpireCache(rememberedWarnings)}
}

type warningLogger struct {
	log    *slog.Logger
	logged *cache.LRUExpireCache
}

// HandleWarningHeader implements [rest.WarningHandler].
func (w warningLogger) HandleWarningHeader(_ int, _, text string) {
	text = bounded.Shorten(text, bounded.MessageBytes)
	if _, isKnown := w.logged.Get(text); !isKnown {
		w.logged.Add(text, true, warningPause)
		w.log.Info("the API server warns", "warning", text)
	}
}
