package apitest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

// Few and Many are the sizes of a namespace at which the cost of a lookup has to be the same.
const Few, Many = 64, 2560

// Cost is a number of requests, and of the objects in their answers.
type Cost struct{ Requests, Objects int64 }

// String returns both numbers, in columns.
func (c Cost) String() string { return fmt.Sprintf("%2d requests, %2d objects", c.Requests, c.Objects) }

// SameCost logs the costs of a lookup among [Few] and among [Many] objects, and fails the test if they differ.
func SameCost(t testing.TB, lookup string, few, many Cost) {
	t.Helper()
	LogCost(t, lookup, few, many)
	if few != many {
		t.Errorf("%s: the cost depends on the size of the namespace", lookup)
	}
}

// LogCost logs the costs of a lookup among [Few] and among [Many] objects.
func LogCost(t testing.TB, lookup string, few, many Cost) {
	t.Helper()
	t.Logf("%-56s among %d: %s; among %d: %s", lookup, Few, few, Many, many)
}

// Meter counts the requests of a client that does not watch.
type Meter struct{ requests, objects atomic.Int64 }

// Take returns the cost since the last call.
func (m *Meter) Take() Cost { return Cost{m.requests.Swap(0), m.objects.Swap(0)} }

// Wrap is for [rest.Config.Wrap]. It asks for JSON in place of protobuf, to count the items of any list.
func (m *Meter) Wrap(next http.RoundTripper) http.RoundTripper {
	return Transport(func(r *http.Request) (*http.Response, error) {
		m.requests.Add(1)
		r = r.Clone(r.Context())
		r.Header.Set("Accept", strings.ReplaceAll(r.Header.Get("Accept"), "application/vnd.kubernetes.protobuf", "application/json"))
		answer, err := next.RoundTrip(r)
		if err != nil || answer.StatusCode != http.StatusOK {
			return answer, err
		}
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		var list struct {
			Kind  string
			Items []json.RawMessage
		}
		if err == nil {
			err = json.Unmarshal(body, &list)
		}
		if err != nil {
			return nil, fmt.Errorf("count the objects of %s: %w", r.URL, err)
		}
		if m.objects.Add(int64(len(list.Items))); !strings.HasSuffix(list.Kind, "List") {
			m.objects.Add(1)
		}
		copied := *answer
		copied.Body = io.NopCloser(bytes.NewReader(body))
		return &copied, nil
	})
}
