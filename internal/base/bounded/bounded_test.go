package bounded_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/testing/boundedtest"
)

// FuzzDecoding checks that a text within the limits means what it means to package json.
func FuzzDecoding(f *testing.F) {
	boundedtest.Fuzz(f, func(t *testing.T, text string) {
		var got, want any
		err, plain := bounded.JSON(text, &got), json.Unmarshal([]byte(text), &want)
		if !bounded.IsExceeded(err) && ((err == nil) != (plain == nil) || !reflect.DeepEqual(got, want)) {
			t.Errorf("the result is %.80v, %v, want %.80v, %v", got, err, want, plain)
		}
		list, isList := want.([]any)
		if _, isString := want.(string); isString && err != nil && len(text) <= bounded.TextBytes {
			t.Errorf("one string is refused: %v", err)
		} else if isList && len(list) > bounded.TextValues && err == nil {
			t.Errorf("%d elements are accepted", len(list))
		}
		if short := bounded.Shorten(text, 99); len(short) > 99 || utf8.ValidString(text) && !utf8.ValidString(short) {
			t.Errorf("the text is shortened to %q", short)
		}
	}, seed{`["\\"`, ",0", "]"}, seed{`"\"`, ",[{", `"`}, seed{"", "[", ""}, seed{`"a`, "ä", `"`})
}

func TestLongErrorIsLoggedWithItsBeginningAndItsEnd(t *testing.T) {
	var line strings.Builder
	long := "subject" + strings.Repeat("x", 1<<20) + "advice"
	slog.New(slog.NewJSONHandler(&line, &slog.HandlerOptions{ReplaceAttr: bounded.ShortenLogValue})).Warn("failed", "err", errors.New(long), "reason", long)
	if got := line.String(); len(got) > 3*bounded.LogBytes || strings.Count(got, `"subjectx`) != 2 || strings.Count(got, `xadvice"`) != 2 {
		t.Errorf("the line has %d bytes: %.200s", len(got), got)
	}
}

// serveLargePods returns a client of an API server with some pods of 1 MiB, and many small ones after them. Like the
// API servers of Kubernetes 1.31, it streams no list, and ignores the limit of a list from its cache.
func serveLargePods(t *testing.T, large, small int) (*kube.Pods, *atomic.Int64) {
	padding, requests := strings.Repeat("x", 1<<20), &atomic.Int64{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		if q.Has("watch") {
			http.Error(w, "no watch", http.StatusBadRequest)
			return
		}
		requests.Add(1)
		from, _ := strconv.Atoi(q.Get("continue"))
		to, next := large+small, ""
		if limit, _ := strconv.Atoi(q.Get("limit")); limit > 0 && from+limit < to && q.Get("resourceVersion") != "0" {
			to, next = from+limit, fmt.Sprint(from+limit)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion":"v1","kind":"PodList","metadata":{"resourceVersion":"7","continue":%q},"items":[`, next)
		for i, comma := from, ""; i < to; i, comma = i+1, "," {
			fmt.Fprintf(w, `%s{"metadata":{"name":"%d","annotations":{"x":"`, comma, i)
			if i < large {
				io.WriteString(w, padding)
			}
			io.WriteString(w, `"}}}`)
		}
		io.WriteString(w, "]}")
	}))
	t.Cleanup(server.Close)
	client, err := cluster.New(cluster.NewRESTConfig(cluster.NewRESTConfig(&rest.Config{Host: server.URL}, ""), ""), nil)
	if err != nil {
		t.Fatal(err)
	}
	return client.Kube().Pods(""), requests
}

func TestListVisitsEachObjectOnceAndAsksAgainOnlyForLargeOnes(t *testing.T) {
	for large, mostRequests := range map[int]int64{0: 1, 12: 16} {
		pods, requests := serveLargePods(t, large, 1000)
		visited := 0
		version, err := bounded.List(t.Context(), pods.List, metav1.ListOptions{ResourceVersion: "0"}, func(p *corev1.Pod) bool {
			visited++
			return p.Name == fmt.Sprint(visited-1)
		})
		if err != nil || version != "7" || visited != large+1000 || requests.Load() > mostRequests {
			t.Errorf("with %d large pods, %d are visited at version %q by %d requests: %v", large, visited, version, requests.Load(), err)
		}
	}
}

func TestCacheIsFilledWithOnlyOnePageInMemory(t *testing.T) {
	const large = 32
	pods, _ := serveLargePods(t, large, 0)
	before := boundedtest.LiveHeap()
	cache := watch.New(pods, &corev1.Pod{}, watch.Options[*corev1.Pod]{Slim: func(p *corev1.Pod) {
		if grown := boundedtest.LiveHeap() - before; grown > 2*bounded.PageBytes {
			t.Errorf("the heap has grown by %d MiB at pod %s", grown>>20, p.Name)
		}
		bounded.SlimPod(p)
	}})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { cache.RunWithContext(t.Context()) })
	if watch.WaitForCacheSync(t.Context(), cache); len(cache.All()) != large {
		t.Errorf("the cache has %d pods", len(cache.All()))
	}
}
