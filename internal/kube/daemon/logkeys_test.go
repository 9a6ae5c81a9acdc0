package daemon

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestNoLineHasAKeyTwice(t *testing.T) {
	var out bytes.Buffer
	slog.New(newUniqueKeyHandler(slog.NewJSONHandler(&out, nil))).With("duty", 1).Info("m", "duty", 2, "msg", 3, "duty", 4)
	if want := `"msg":"m","duty":1,"duty_":2,"msg_":3,"duty__":4}`; !strings.Contains(out.String(), want) {
		t.Errorf("got %s, want %s", &out, want)
	}
}
