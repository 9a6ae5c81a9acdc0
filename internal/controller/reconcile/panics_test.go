package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiwatch "k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

func withGuard(t *testing.T) (context.Context, *panics.Guard) {
	guard := panics.NewGuard(slog.New(slog.DiscardHandler))
	return panics.WithGuard(t.Context(), guard), guard
}

func TestWorkerThatPanicsDropsItsKeyUntilItIsQueuedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, guard := withGuard(t)
		queue := NewQueue[string](t.Context(), "test")
		seen := make(chan string)
		go queue.RunWorkers(ctx, 1, slog.New(slog.DiscardHandler), func(_ context.Context, key string) (bool, error) {
			if seen <- key; key == "bad" {
				panic("a bug")
			}
			return false, nil
		})
		for _, key := range []string{"bad", "good", "bad", "good"} {
			queue.AddAfter(key, time.Hour) // A retry would come first.
			if got := <-seen; got != key {
				t.Fatalf("the worker gets %s, want %s", got, key)
			}
		}
		if guard.Count() != 2 {
			t.Errorf("%d panics are counted, want 2", guard.Count())
		}
	})
}

// namedBlocks is the client of an API server whose IPBlocks have these names, and never change.
type namedBlocks []string

func (n namedBlocks) List(context.Context, metav1.ListOptions) (*v1alpha1.IPBlockList, error) {
	var list v1alpha1.IPBlockList
	for _, name := range n {
		list.Items = append(list.Items, v1alpha1.IPBlock{Name: name})
	}
	return &list, nil
}

func (namedBlocks) Watch(_ context.Context, o metav1.ListOptions) (apiwatch.Interface, error) {
	if o.SendInitialEvents != nil {
		return nil, errors.New("this server streams no lists")
	}
	return apiwatch.NewFake(), nil
}

func panicIfNamed(object metav1.Object, name string) {
	if object.GetName() == name {
		panic("a bug")
	}
}

func TestCacheOutlivesAPanicInEachCallbackAndAnUndecodedBlockIsTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, guard := withGuard(t)
		decode := func(b *v1alpha1.IPBlock) *ipblock.Object {
			panicIfNamed(b, "decode")
			return &ipblock.Object{ObjectMeta: b.ObjectMeta}
		}
		blocks := watch.NewDecodingInformer(namedBlocks{"decode", "slim", "index", "handle", "sound"}, &v1alpha1.IPBlock{}, decode, watch.Options[*ipblock.Object]{
			Slim: func(b *ipblock.Object) { panicIfNamed(b, "slim") },
			Indexers: cache.TypedIndexers[*ipblock.Object]{
				"all": func(b *ipblock.Object) ([]string, error) { panicIfNamed(b, "index"); return []string{""}, nil },
			},
		})
		handled := 0
		if err := blocks.On(func(_, is *ipblock.Object) { panicIfNamed(is, "handle"); handled++ }, func(*ipblock.Object) {}); err != nil {
			t.Fatal(err)
		}
		go blocks.RunWithContext(ctx)
		watch.WaitForCacheSync(ctx, blocks)
		synctest.Wait()
		if cached, indexed := len(blocks.All()), len(blocks.By("all", "")); cached != 5 || indexed != 4 || handled != 4 || guard.Count() != 4 {
			t.Errorf("%d blocks are cached, %d indexed and %d handled, with %d panics", cached, indexed, handled, guard.Count())
		}
		if b, ok := blocks.Get("decode"); !ok || b.Empty() || b.Taken() != 1<<lease.Size-1 {
			t.Errorf("a block that was not decoded has free addresses: %+v", b)
		}
	})
}
