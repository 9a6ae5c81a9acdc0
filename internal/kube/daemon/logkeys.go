package daemon

import (
	"context"
	"log/slog"
	"slices"
)

// uniqueKeyHandler appends "_" to each key that a line already has, because log stores keep only one value
// for a key. Libraries log through the same handler, and choose their keys themselves.
type uniqueKeyHandler struct {
	slog.Handler
	// keys lists the keys that every line has in the current group.
	keys []string
}

func newUniqueKeyHandler(h slog.Handler) slog.Handler {
	return uniqueKeyHandler{h, []string{slog.TimeKey, slog.LevelKey, slog.MessageKey}}
}

func (h uniqueKeyHandler) Handle(ctx context.Context, r slog.Record) error {
	attrs := slices.AppendSeq(make([]slog.Attr, 0, r.NumAttrs()), r.Attrs)
	h.renameRepeatedKeys(attrs)
	line := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	line.AddAttrs(attrs...)
	return h.Handler.Handle(ctx, line)
}

func (h uniqueKeyHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	keys := h.renameRepeatedKeys(attrs)
	return uniqueKeyHandler{h.Handler.WithAttrs(attrs), keys}
}

func (h uniqueKeyHandler) WithGroup(name string) slog.Handler {
	return uniqueKeyHandler{Handler: h.Handler.WithGroup(findUnusedKey(name, h.keys))}
}

// renameRepeatedKeys changes attrs in place, and returns the handler's keys together with theirs.
func (h uniqueKeyHandler) renameRepeatedKeys(attrs []slog.Attr) []string {
	keys := append(make([]string, 0, len(h.keys)+len(attrs)), h.keys...)
	for i := range attrs {
		attrs[i].Key = findUnusedKey(attrs[i].Key, keys)
		keys = append(keys, attrs[i].Key)
	}
	return keys
}

func findUnusedKey(key string, used []string) string {
	for key != "" && slices.Contains(used, key) {
		key += "_"
	}
	return key
}
