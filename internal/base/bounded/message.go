package bounded

import (
	"log/slog"
	"strings"
)

// Shorten returns a text of at most limit bytes. It leaves out the middle, because a message begins with its
// subject and ends with its advice. A shortened text shares no memory with the original.
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	const gap = " ... "
	half := (limit - len(gap)) / 2
	return strings.ToValidUTF8(text[:half]+gap+text[len(text)-half:], "")
}

// ShortenLogValue is a ReplaceAttr function of package slog that shortens texts and errors to [LogBytes].
func ShortenLogValue(_ []string, a slog.Attr) slog.Attr {
	var text string
	switch a.Value.Kind() {
	case slog.KindString:
		text = a.Value.String()
	case slog.KindAny:
		if _, isError := a.Value.Any().(error); isError {
			text = a.Value.String()
		}
	}
	if len(text) > LogBytes {
		return slog.String(a.Key, Shorten(text, LogBytes))
	}
	return a
}
