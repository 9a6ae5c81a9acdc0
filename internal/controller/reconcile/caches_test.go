package reconcile

import (
	"context"
	"testing"
	"testing/synctest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
)

// blockEvents lists no block, and watches those that a test sends.
type blockEvents struct{ *watch.FakeWatcher }

func (e blockEvents) List(context.Context, metav1.ListOptions) (*v1alpha1.IPBlockList, error) {
	return &v1alpha1.IPBlockList{ResourceVersion: "1"}, nil
}

func (e blockEvents) Watch(_ context.Context, o metav1.ListOptions) (watch.Interface, error) {
	if o.SendInitialEvents != nil {
		return nil, context.Canceled // then it lists
	}
	return e, nil
}

func TestBlocksAreCachedDecodedAndFoundByTheirContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		server := blockEvents{watch.NewFake()}
		blocks := NewBlockCache(server, 0)
		var changes []string
		err := blocks.On(
			func(was, is *ipblock.Object) {
				if was != nil {
					changes = append(changes, was.ResourceVersion+" to "+is.ResourceVersion)
				}
			},
			func(was *ipblock.Object) { changes = append(changes, "gone: "+was.ResourceVersion) })
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			blocks.RunWithContext(ctx)
		}()
		defer func() {
			cancel()
			<-done
		}()
		stored := &v1alpha1.IPBlock{Name: "10.6.168.96-28", ResourceVersion: "2", Spec: v1alpha1.IPBlockSpec{
			CIDR:   "10.6.168.96/28",
			Leases: []v1alpha1.Lease{{Node: "worker-1", NodeUID: "n1", Addresses: []string{"10.6.168.101"}}},
			Pins:   []v1alpha1.Pin{{Address: "10.6.168.101", Pod: "default/web-0", Interface: "eth0"}},
		}}
		server.Add(stored)
		synctest.Wait()
		for index, key := range map[string]string{IndexBlocksByNodeUID: "n1", IndexBlocksByPod: "default/web-0", IndexBlocksByStatefulSet: "default/web"} {
			if found := blocks.By(index, key); len(found) != 1 || found[0].Err != nil || len(found[0].Block.Pins) != 1 {
				t.Errorf("%s %s has the blocks %+v, want one with a pin", index, key, found)
			}
		}
		next := stored.DeepCopy()
		next.ResourceVersion, next.Spec.Leases, next.Spec.Pins = "3", nil, nil
		server.Modify(next)
		synctest.Wait()
		if b, ok := blocks.Get(stored.Name); !ok || !b.Empty() || len(blocks.By(IndexBlocksByNodeUID, "n1")) > 0 {
			t.Errorf("after the change the cache has %+v", b)
		}
		server.Delete(next)
		synctest.Wait()
		if len(blocks.All()) > 0 || len(changes) != 2 || changes[0] != "2 to 3" || changes[1] != "gone: 3" {
			t.Errorf("at the end the cache has %v, after the changes %q", blocks.All(), changes)
		}
	})
}
