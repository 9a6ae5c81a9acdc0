package memapi_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// These tests are about the controls that only the server in memory has.

// inMemory holds a dialogue on the clock of synctest.
func inMemory(t *testing.T, hold func(*dialogue, *memapi.Server)) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		hold(newDialogue(t, s.Config(), s), s)
	})
}

func TestRestoreBringsBackObjectsAndEndsWatches(t *testing.T) {
	inMemory(t, func(d *dialogue, s *memapi.Server) {
		changed := d.ask(201, "POST", pools, aPool, "name: changed")
		d.ask(201, "POST", pools, aPool, "name: deleted")
		then := s.Version()
		lost := d.ask(200, "merge-patch", pools+"/changed", `{spec: {disable: true}}`)
		d.ask(200, "DELETE", pools+"/deleted", "")
		d.ask(201, "POST", pools, aPool, "name: added")
		hears := d.watch(pools, "resourceVersion="+d.lists(pools, "added", "changed"))
		time.AfterFunc(time.Second, func() { s.Restore(then, false) })
		began := time.Now()
		if hears("EOF"); time.Since(began) != time.Second {
			d.Errorf("the watch has ended after %s, want at the restore", time.Since(began))
		}
		d.watch(pools, "resourceVersion="+lost.ResourceVersion)("ERROR 410", "EOF")
		hears = d.watch(pools, "resourceVersion="+d.lists(pools, "changed", "deleted"))
		d.ask(200, "PUT", pools+"/changed", aPool, at(changed)+", labels: {a: b}")
		d.ask(409, "PUT", pools+"/changed", aPool, at(lost))
		hears("MODIFIED changed")
	})
}

func TestVersionsGoBackWithARestoreUnlessTheyAreBumped(t *testing.T) {
	for _, bump := range []bool{false, true} {
		s := newServer(t)
		write := func() int {
			return apitest.Must[int](t)(strconv.Atoi(s.Put("nodes", &corev1.Node{}).GetResourceVersion()))
		}
		for range 2 {
			kept, then := write(), s.Version()
			write()
			lost := write()
			s.Restore(then, bump)
			if next := write(); next <= kept || (next > lost) != bump {
				t.Errorf("with bump %t, version %d follows a restore from %d to %d", bump, next, lost, kept)
			}
		}
	}
}

func TestOnlyListsOfAnyVersionFallBehind(t *testing.T) {
	inMemory(t, func(d *dialogue, s *memapi.Server) {
		const cached = pools + "?resourceVersion=0"
		d.ask(201, "POST", pools, aPool, "name: a")
		then := s.Version()
		d.ask(201, "POST", pools, aPool, "name: b")
		d.ask(200, "DELETE", pools+"/a", "")
		s.FallBehind(2)
		d.lists(pools, "b")
		d.watch(pools, "resourceVersion="+d.lists(cached, "a"))("ADDED b", "DELETED a")
		s.FallBehind(1000)
		d.watch(pools, "resourceVersion="+d.lists(cached))("ADDED a")
		s.Restore(then, false) // A server starts with a new cache.
		d.lists(cached, "a")
	})
}

func TestPaceDelaysEventsAndEndsAWatch(t *testing.T) {
	for end, last := range map[error]string{io.ErrUnexpectedEOF: "EOF", apierrors.NewResourceExpired("old"): "ERROR 410"} {
		inMemory(t, func(d *dialogue, _ *memapi.Server) {
			response, q := d.send("GET", pools+"?watch=true", "")
			var offered []int
			response.Body.(*memapi.Watch).Pace = func(due int) (int, error) {
				if offered = append(offered, due); due == 1 {
					return 0, end
				}
				time.Sleep(time.Second)
				return len(offered), nil
			}
			for _, name := range []string{"a", "b", "c", "d"} {
				d.ask(201, "POST", pools, aPool, "name: "+name)
			}
			began := time.Now()
			d.follow(response, q)("ADDED a", "ADDED b", "ADDED c", last, "EOF")
			if !slices.Equal(offered, []int{4, 3, 1}) || time.Since(began) != 2*time.Second {
				d.Errorf("%v events were due within %s", offered, time.Since(began))
			}
		})
	}
}

func TestWatchEndsAtItsTimeout(t *testing.T) {
	inMemory(t, func(d *dialogue, _ *memapi.Server) {
		began := time.Now()
		if d.watch(pools, "timeoutSeconds=7")("EOF"); time.Since(began) != 7*time.Second {
			d.Errorf("the watch has ended after %s", time.Since(began))
		}
	})
}

func TestStreamingListsCanBeRefused(t *testing.T) {
	inMemory(t, func(d *dialogue, s *memapi.Server) {
		s.NoStreamingLists = true
		d.ask(422, "GET", pools+"?watch=true&"+streaming, "")
	})
}

func TestPutStoresACopyOfAnInvalidObjectWithItsStatus(t *testing.T) {
	s := newServer(t)
	pool := &v2beta1.SpiderIPPool{Name: "A", ResourceVersion: "old"}
	pool.Status.TotalIPCount = new(int64(-1))
	s.Put("spiderippools", pool)
	*pool.Status.TotalIPCount = 0
	if got := memapi.Get[*v2beta1.SpiderIPPool](s, "spiderippools", "A"); *got.Status.TotalIPCount != -1 || got.UID == "" {
		t.Errorf("the stored pool is %+v", got)
	}
}

func TestMutatedObjectIsValidated(t *testing.T) {
	inMemory(t, func(d *dialogue, s *memapi.Server) {
		var version int64
		s.Mutate = func(_ context.Context, _ memapi.Request, _, is memapi.Object) (memapi.Object, error) {
			pool := is.(*v2beta1.SpiderIPPool).DeepCopy()
			pool.Spec.IPVersion = new(version)
			return pool, nil
		}
		s.Validate = func(_ context.Context, q memapi.Request, _, is memapi.Object) error {
			if is == nil || *is.(*v2beta1.SpiderIPPool).Spec.IPVersion != 4 {
				return apierrors.NewForbidden(q.GroupResource(), q.Name, errors.ErrUnsupported)
			}
			return nil
		}
		for i, code := range []int{403, 422, 201} {
			version = int64(6 - i)
			d.ask(code, "POST", pools, aPool, "name: a")
		}
		d.ask(403, "DELETE", pools+"/a", "")
		d.lists(pools, "a")
	})
}

func TestWriteDuringAdmissionIsNotLost(t *testing.T) {
	inMemory(t, func(d *dialogue, s *memapi.Server) {
		d.ask(201, "POST", pools, aPool, "name: a")
		s.Validate = func(context.Context, memapi.Request, memapi.Object, memapi.Object) error {
			s.Validate = nil
			d.ask(200, "merge-patch", pools+"/a", `{metadata: {labels: {inner: a}}}`)
			return nil
		}
		d.ask(200, "merge-patch", pools+"/a", `{metadata: {labels: {outer: a}}}`)
		d.lists(pools+"?labelSelector=inner,outer", "a")
	})
}
