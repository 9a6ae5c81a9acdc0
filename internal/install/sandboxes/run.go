package sandboxes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

const (
	// period is the time between two looks at the node's CNI configurations. The runtime has that long to load Multus'.
	period = 2 * time.Second
	// sweepTimeout limits one look at the sandboxes, including the grace of their containers.
	sweepTimeout = longestGrace + time.Minute
)

// Options say where the node's runtime and its files are.
type Options struct {
	Kube   *kube.Clients
	Events record.EventRecorder
	// Namespace and DaemonSet name the agents' DaemonSet, which is as old as the installation.
	Namespace, DaemonSet string
	// ConfDir has the node's CNI configurations. CacheDir has the runtime's records of CNI calls, in its folder results.
	ConfDir, CacheDir string
	// Sockets lists the paths on which the runtime may listen.
	Sockets []string
	Log     *slog.Logger
}

// Run restarts the sandboxes that lack their networks, until ctx ends. It asks the runtime only after the node's CNI
// configurations have changed, or when it starts.
func Run(ctx context.Context, o Options) {
	r := newRestarter(o)
	for lastLogged := ""; clock.Sleep(ctx, period, nil); {
		err := r.step(ctx, time.Now())
		if err != nil && err.Error() != lastLogged && ctx.Err() == nil {
			o.Log.Warn("pods that have started without Multus may run on without their networks, retrying", "err", err)
		}
		lastLogged = fmt.Sprint(err)
	}
}

type restarter struct {
	Options
	judge
	// hadMultus is set if Multus' configuration was the first at the previous step.
	hadMultus bool
	// sweptFor is the last multusSince for which no further sandbox can appear.
	sweptFor time.Time
}

func newRestarter(o Options) *restarter {
	return &restarter{Options: o, restarts: map[string]restarts{}}
}

func (r *restarter) step(ctx context.Context, now time.Time) error {
	since, hasMultus, err := cniconf.MultusFirstSince(r.ConfDir)
	isLoaded := hasMultus && r.hadMultus
	if r.hadMultus = hasMultus; !isLoaded || since.Equal(r.sweptFor) {
		return err
	}
	r.multusSince = since
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	if err = r.sweep(ctx); err == nil && now.After(since.Add(longestStart)) {
		r.sweptFor = since
	}
	return err
}

// sweep restarts all sandboxes that need it side by side, so that no pod waits for the containers of another.
func (r *restarter) sweep(ctx context.Context) error {
	runtime, ready, err := findRuntime(ctx, r.Sockets)
	if err != nil {
		return err
	}
	defer runtime.Close()
	failures, isStopped := make([]error, len(ready)), make([]bool, len(ready))
	var stops sync.WaitGroup
	for i := range ready {
		var pod *corev1.Pod
		if pod, failures[i] = r.findPodToRestart(ctx, &ready[i]); pod != nil {
			stops.Go(func() {
				failures[i] = r.restart(ctx, runtime, &ready[i], pod)
				isStopped[i] = failures[i] == nil
			})
		}
	}
	stops.Wait()
	for i := range ready {
		if isStopped[i] {
			r.countRestart(&ready[i])
		}
	}
	return errors.Join(failures...)
}

// findPodToRestart returns the pod of a sandbox that has to be stopped, and nil for any other.
func (r *restarter) findPodToRestart(ctx context.Context, s *sandbox) (*corev1.Pod, error) {
	if !s.namesNetworks() {
		return nil, nil
	}
	if lacksThem, err := wasMadeWithoutMultus(r.CacheDir, s.id); !lacksThem {
		return nil, err
	}
	if r.installedAt.IsZero() {
		set, err := r.Kube.DaemonSets(r.Namespace).Get(ctx, r.DaemonSet, metav1.GetOptions{})
		if err != nil {
			return nil, fmt.Errorf("read when Holdfast was installed: %w", err)
		}
		r.installedAt = set.CreationTimestamp.Time
	}
	if !r.mayHelp(s) {
		return nil, nil
	}
	switch pod, err := r.Kube.Pods(s.namespace).Get(ctx, s.pod, metav1.GetOptions{}); {
	case err == nil && stillWantsNetworks(pod, s):
		return pod, nil
	case err == nil, apierrors.IsNotFound(err):
		return nil, nil
	default:
		return nil, fmt.Errorf("read pod %s/%s: %w", s.namespace, s.pod, err)
	}
}

func (r *restarter) restart(ctx context.Context, runtime *runtime, s *sandbox, pod *corev1.Pod) error {
	next := "so its containers restart in a new sandbox, which has them"
	if pod.Spec.RestartPolicy == corev1.RestartPolicyNever {
		next = "so its sandbox is stopped. With restartPolicy Never, the pod fails if a container has started, and the next pod gets the networks"
	}
	r.Events.Event(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "SandboxRestarted",
		"the pod has started before Multus was ready on this node, and lacks the networks that it names. Multus is ready now, "+next)
	if err := runtime.stop(ctx, s.id, graceOf(pod)); err != nil {
		return fmt.Errorf("stop the sandbox of pod %s/%s: %w", s.namespace, s.pod, err)
	}
	r.Log.Info("stopped a sandbox that was made without Multus", "namespace", s.namespace, "pod", s.pod, "container", s.id)
	return nil
}
