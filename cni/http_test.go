package cni

import (
	"bytes"
	"io"
	"net/http"
	"testing"
)

// The plugin parses without net/http the answers that net/http writes, and
// detects a truncated answer by its length. No other input makes it panic.
func FuzzAnswerIsReadAsNetHTTPWroteIt(f *testing.F) {
	f.Add(uint16(http.StatusOK), []byte(`{"ready":true}`), true, uint16(0))
	f.Add(uint16(http.StatusUnprocessableEntity), []byte("{}\n"), false, uint16(0))
	f.Add(uint16(http.StatusNoContent), []byte{}, true, uint16(0))
	f.Add(uint16(http.StatusOK), []byte("{}"), true, uint16(1))
	f.Add(uint16(http.StatusOK), []byte("HTTP/1.0 200 OK\r\nContent-Length: -1\r\n\r\n{}"), true, uint16(60))
	f.Add(uint16(0), []byte("SSH-2.0-OpenSSH\r\n"), false, uint16(0))
	f.Fuzz(func(t *testing.T, status uint16, body []byte, withLength bool, lost uint16) {
		_, _ = readResponse(bytes.NewReader(body))
		if status < 200 || status > 999 {
			return // no handler can end with this status
		}
		if status == http.StatusNoContent || status == http.StatusNotModified {
			body = nil
		}
		answer := http.Response{StatusCode: int(status), ProtoMajor: 1, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: -1}
		if withLength {
			answer.ContentLength = int64(len(body))
		}
		var sent bytes.Buffer
		if err := answer.Write(&sent); err != nil {
			t.Fatal(err)
		}
		if withLength && len(body) > 0 && 0 < lost && int(lost) <= sent.Len() {
			sent.Truncate(sent.Len() - int(lost))
			if got, err := readResponse(&sent); err == nil {
				t.Errorf("read %q, want no answer without its last %d bytes", got.body, lost)
			}
			return
		}
		got, err := readResponse(&sent)
		if err != nil {
			t.Fatalf("failed with %v", err)
		}
		if got.status != int(status) || !bytes.Equal(got.body, body) {
			t.Errorf("read %d with %q, want %d with %q", got.status, got.body, status, body)
		}
	})
}
