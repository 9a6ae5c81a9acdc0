package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// measurement is the run in one cluster.
type measurement struct {
	lab
	figures
	leader *program
}

// measure runs all phases in a new cluster with so many pods.
func measure(ctx context.Context, o *options, dir string, pods int) (figures, error) {
	m := &measurement{options: o, dir: dir, pods: pods}
	defer m.close()
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"the API server starts", m.open},
		{"the cluster is filled", func(ctx context.Context) error { return m.fill(ctx, pods) }},
		{"yardstick", m.measureYardstick},
		{"start", m.start},
		{"change of leader", m.changeLeader},
		{"scale-downs", m.scaleDowns},
		{"placement", m.replacePods},
		{"new pools", m.newPools},
		{"idle", m.idle}, // The pause that the surveys have earned passes meanwhile.
		{"scale-ups", m.scaleUps},
		{"metrics", m.measureScrape},
		{"webhook", m.measureWebhook},
	} {
		began, first := time.Now(), len(m.all)
		pace, err := withPace(ctx, phase.run)
		if err != nil {
			return m.figures, fmt.Errorf("%d pods, %s: %w", pods, phase.name, err)
		}
		m.sharePace(first, pace)
		fmt.Fprintf(os.Stderr, "%d pods: %s (%.0f s, at a pace of %d µs)\n", pods, phase.name, time.Since(began).Seconds(), pace.Microseconds())
	}
	err := m.addMemory("all phases", m.leader)
	return m.figures, err
}

// work runs a phase, and waits until the leader is quiet. It records the time that the phase itself took, and what the
// leader has used since before.
func (m *measurement) work(ctx context.Context, name, until string, before usage, phase func() error) error {
	began, first := time.Now(), len(m.all)
	if err := phase(); err != nil {
		return err
	}
	m.add(name+": "+until, elapsed, time.Since(began).Seconds())
	after, err := m.awaitQuiet(ctx, m.leader)
	m.add(name+": processor time", seconds, after.cpu-before.cpu)
	m.add(name+": requests", count, float64(after.requests-before.requests))
	m.add(name+": allocations", allocated, (after.allocated-before.allocated)/(1<<20))
	m.shareListings(first, int(math.Round(float64(after.podPages-before.podPages)*kube.ListPageSize/float64(m.pods+kube.ListPageSize))))
	return err
}

// next is work for a leader that runs already.
func (m *measurement) next(ctx context.Context, name, until string, phase func() error) error {
	before, err := m.leader.used(ctx)
	if err != nil {
		return err
	}
	return m.work(ctx, name, until, before, phase)
}

func (m *measurement) addMemory(name string, p *program) error {
	peak, err := p.peakMiB()
	m.add(name+": most memory", mebibytes, peak)
	return err
}

// start starts a controller in a cluster whose pools' status and published slices know of no pod.
func (m *measurement) start(ctx context.Context) error {
	err := m.work(ctx, "first start", "until pools and DNS show all pods", usage{}, func() (err error) {
		if m.leader, err = m.startController(); err != nil {
			return err
		}
		if err := m.awaitPools(ctx, "each pool counts its pods", countsItsPods); err != nil {
			return err
		}
		return m.awaitPublished(ctx)
	})
	return errors.Join(err, m.addMemory("first start", m.leader))
}

func countsItsPods(pool *v2beta1.SpiderIPPool) bool {
	want := int64(podsPerTenant - deploymentReplicas)
	if application.IsAutomatic(pool) {
		want = deploymentReplicas
	}
	return pool.Status.AllocatedIPCount != nil && *pool.Status.AllocatedIPCount == want
}

func (m *measurement) awaitPublished(ctx context.Context) error {
	own := metav1.ListOptions{ResourceVersion: "0", LabelSelector: discoveryv1.LabelManagedBy + "!=" + kubernetesManager}
	return m.await(ctx, "all names are published", m.pollInterval(), func() error {
		slices, err := m.Kube.DiscoveryV1().EndpointSlices("").List(ctx, own)
		if err != nil {
			return err
		}
		missing := len(m.tenants) * publishedSetsPerTenant * setReplicas
		for _, slice := range slices.Items {
			missing -= len(slice.Endpoints)
		}
		if missing != 0 {
			return fmt.Errorf("%d are missing", missing)
		}
		return nil
	})
}

// changeLeader stops the leader while another controller stands by, and scales a StatefulSet down meanwhile.
func (m *measurement) changeLeader(ctx context.Context) error {
	old := m.leader
	var err error
	if m.leader, err = m.startController(); err != nil {
		return err
	}
	if _, err = m.awaitQuiet(ctx, m.leader); err != nil {
		return err
	}
	if err := m.addMemory("standing by", m.leader); err != nil {
		return err
	}
	err = m.next(ctx, "change of leader", "until an address is released", func() error {
		return errors.Join(old.stop(), m.scaleDown(ctx, m.tenants[0], setName(2)))
	})
	return errors.Join(err, m.addMemory("change of leader", m.leader))
}

// scaleDown removes the last pod of a StatefulSet as Kubernetes does, and waits until the controller has released its address.
func (m *measurement) scaleDown(ctx context.Context, t *tenant, set string) error {
	sets, pod := m.Kube.AppsV1().StatefulSets(t.name()), fmt.Sprintf("%s-%d", set, setReplicas-1)
	err := errors.Join(
		mergePatch(ctx, sets, set, fmt.Sprintf(`{"spec": {"replicas": %d}}`, setReplicas-1)),
		m.Kube.CoreV1().Pods(t.name()).Delete(ctx, pod, metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))}),
		mergePatch(ctx, sets, set, fmt.Sprintf(`{"status": {"observedGeneration": 2, "replicas": %d}}`, setReplicas-1), "status"))
	if err != nil {
		return err
	}
	return awaitGone(ctx, &m.lab, "endpoint "+pod, m.Kinds.Endpoints(t.name()), pod)
}

// awaitGone waits until an object is deleted. It watches, because polls would take the API server from the controller.
func awaitGone[T any](ctx context.Context, l *lab, what string, client interface {
	Get(context.Context, string, metav1.GetOptions) (T, error)
	Watch(context.Context, metav1.ListOptions) (watch.Interface, error)
}, name string) error {
	ctx, cancel := context.WithTimeout(ctx, l.patience())
	defer cancel()
	return l.await(ctx, what+" is gone", 100*time.Millisecond, func() error {
		events, err := client.Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name, ResourceVersion: "0"})
		if err != nil {
			return err
		}
		defer events.Stop()
		if _, err := client.Get(ctx, name, metav1.GetOptions{}); apierrors.IsNotFound(err) {
			return nil
		}
		for event := range events.ResultChan() {
			if event.Type == watch.Deleted {
				return nil
			}
		}
		return errors.New("it exists")
	})
}

// inEachTenant calls do for the tenants of ten racks at a time.
func (m *measurement) inEachTenant(do func(*tenant) error) error {
	var group errgroup.Group
	group.SetLimit(10 * tenantsPerRack)
	for _, t := range m.tenants {
		group.Go(func() error { return do(t) })
	}
	return group.Wait()
}

// scaleDowns scales one StatefulSet down, and then one with DNS names in each namespace.
func (m *measurement) scaleDowns(ctx context.Context) error {
	err := m.next(ctx, "one scale-down", "until the address is released", func() error { return m.scaleDown(ctx, m.tenants[0], setName(3)) })
	if err != nil {
		return err
	}
	return m.next(ctx, "a scale-down in each namespace", "until all are released", func() error {
		return m.inEachTenant(func(t *tenant) error { return m.scaleDown(ctx, t, setName(0)) })
	})
}

// replacePods creates a pod in each namespace that has missed the webhook, and has landed in no rack of its pool.
func (m *measurement) replacePods(ctx context.Context) error {
	stray := &corev1.Node{Name: "stray"}
	if err := create(ctx, m.Kube.CoreV1().Nodes(), stray); err != nil {
		return err
	}
	return m.next(ctx, "a misplaced pod in each namespace", "until all are deleted", func() error {
		return m.inEachTenant(func(t *tenant) error {
			pods, pod := m.Kube.CoreV1().Pods(t.name()), t.newPod(&t.apps[1], deploymentReplicas)
			pod.Spec.TerminationGracePeriodSeconds = new(int64(0))
			binding := &corev1.Binding{ObjectMeta: t.meta(pod.Name), Target: corev1.ObjectReference{Name: stray.Name}}
			if err := errors.Join(create(ctx, pods, pod), pods.Bind(ctx, binding, metav1.CreateOptions{})); err != nil {
				return err
			}
			return awaitGone(ctx, &m.lab, "pod "+pod.Name, pods, pod.Name)
		})
	})
}

// newPools creates a pool in each rack, for whose survey its first pod would wait.
func (m *measurement) newPools(ctx context.Context) error {
	return m.next(ctx, "a new pool in each rack", "until all are surveyed", func() (err error) {
		for rack := range len(m.tenants) / tenantsPerRack {
			err = errors.Join(err, create(ctx, m.Kinds.IPPools(), poolInRack("new-"+rackName(rack), rack, addressInRack(rack, 150, 0), addressInRack(rack, 150, 255))))
		}
		return errors.Join(err, m.awaitPools(ctx, "each pool is surveyed", func(pool *v2beta1.SpiderIPPool) bool {
			return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionSurveyed)
		}))
	})
}

// scaleUps lets each automatic pool grow. The leader has not surveyed any subnet yet.
func (m *measurement) scaleUps(ctx context.Context) error {
	const replicas = 2 * deploymentReplicas
	return m.next(ctx, "a scale-up in each namespace", "until all automatic pools have grown", func() error {
		err := m.inEachTenant(func(t *tenant) error {
			return mergePatch(ctx, m.Kube.AppsV1().Deployments(t.name()), t.apps[0].name, fmt.Sprintf(`{"spec": {"replicas": %d}}`, replicas))
		})
		return errors.Join(err, m.awaitPools(ctx, "each automatic pool has grown", func(pool *v2beta1.SpiderIPPool) bool {
			return pool.Status.TotalIPCount != nil && *pool.Status.TotalIPCount >= replicas
		}))
	})
}

// idle measures the leader while nothing happens.
func (m *measurement) idle(ctx context.Context) error {
	before, err := m.leader.used(ctx)
	if err != nil || !apitest.Pause(ctx, m.idleTime) {
		return errors.Join(err, ctx.Err())
	}
	after, err := m.leader.used(ctx)
	m.add("idle: processor time in a minute", seconds, (after.cpu-before.cpu)/m.idleTime.Minutes())
	return err
}
