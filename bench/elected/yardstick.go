package main

import (
	"context"
	"errors"
	"os"
	"runtime/debug"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/pager"

	"github.com/holdfast-ipam/holdfast/bench/process"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// daemonsGCPercent is the GOGC with which the controller runs.
const daemonsGCPercent = 30

// measureYardstick times a job that is linear by construction, and has none of the controller's code: client-go's
// informers read the most numerous kinds. The same work on an object takes longer in a heap that the processor's
// caches do not hold, so this job shows how much of a time's growth is the machine's.
//
// The first reading does not count. In it the new API server grows to the memory that a running one has.
func (m *measurement) measureYardstick(ctx context.Context) error {
	defer debug.FreeOSMemory()
	defer debug.SetGCPercent(debug.SetGCPercent(daemonsGCPercent))
	if err := m.readWithPlainInformers(ctx); err != nil {
		return err
	}
	debug.FreeOSMemory()
	self, began := []int{os.Getpid()}, time.Now()
	before, err := process.CPUSeconds(self)
	err = errors.Join(err, m.readWithPlainInformers(ctx))
	m.add("yardstick: until plain informers have read the cluster", yardstick, time.Since(began).Seconds())
	after, failed := process.CPUSeconds(self)
	m.add("yardstick: processor time", yardstick, after-before)
	began = time.Now()
	err = errors.Join(err, failed, listInPages(ctx, m.Kube.CoreV1().Pods("")), listInPages(ctx, m.Kinds.Endpoints("")))
	m.add("yardstick: until a plain pager has listed pods and endpoints", pagerYardstick, time.Since(began).Seconds())
	return err
}

// listInPages reads all objects of a kind in pages, as a survey does, and drops them. Its time is mostly the API server's.
func listInPages[L runtime.Object](ctx context.Context, client watch.Client[L]) error {
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return client.List(ctx, o) })
	pages.PageSize, pages.PageBufferSize = kube.ListPageSize, 0
	return pages.EachListItem(ctx, metav1.ListOptions{}, func(runtime.Object) error { return nil })
}

func (l *lab) readWithPlainInformers(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithTimeout(ctx, l.patience())
	defer stop()
	apps := l.Kube.AppsV1()
	informers := []cache.SharedInformer{
		plainInformer(l.Kinds.Endpoints(""), &v2beta1.SpiderEndpoint{}), plainInformer(l.Kinds.IPBlocks(), &v1alpha1.IPBlock{}),
		plainInformer(apps.StatefulSets(""), &appsv1.StatefulSet{}), plainInformer(apps.Deployments(""), &appsv1.Deployment{}),
		plainInformer(apps.ReplicaSets(""), &appsv1.ReplicaSet{}),
	}
	for _, informer := range informers {
		running.Go(func() { informer.RunWithContext(ctx) })
	}
	for _, informer := range informers {
		watch.WaitForCacheSync(ctx, informer)
	}
	return ctx.Err()
}

func plainInformer[L runtime.Object](client watch.Client[L], example runtime.Object) cache.SharedInformer {
	return cache.NewSharedInformer(&cache.ListWatch{
		ListWithContextFunc:  func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return client.List(ctx, o) },
		WatchFuncWithContext: client.Watch,
	}, example, 0)
}
