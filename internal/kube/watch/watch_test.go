package watch

import (
	"context"
	"errors"
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
)

func refused() error {
	return &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

func TestServerThatComesBackIsAskedWithinSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		const away = 3 * time.Minute
		answer, err := retryDialErrors(t.Context(), func() (string, error) {
			if time.Since(begun) < away {
				return "", refused()
			}
			return "all", nil
		})
		if answer != "all" || err != nil {
			t.Fatalf("got %q, %v", answer, err)
		}
		if late := time.Since(begun) - away; late > 2*maxRetryDelay {
			t.Errorf("it was asked %s after it had come back", late)
		}
	})
}

func TestServerThatRefusesIsLeftToTheInformer(t *testing.T) {
	overloaded := errors.New("429")
	asked := 0
	_, err := retryDialErrors(t.Context(), func() (string, error) { asked++; return "", overloaded })
	if asked != 1 || !errors.Is(err, overloaded) {
		t.Errorf("asked %d times, %v", asked, err)
	}
}

func TestAskingEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := retryDialErrors(ctx, func() (string, error) { return "", refused() }); err == nil {
			t.Error("no error")
		}
	})
}

// unreachable is the client of an API server that is not there.
type unreachable struct{}

func (unreachable) List(context.Context, metav1.ListOptions) (*corev1.PodList, error) {
	return nil, refused()
}

func (unreachable) Watch(context.Context, metav1.ListOptions) (watch.Interface, error) {
	return nil, refused()
}

// An agent may be asked to stop before all of its parts have begun.
func TestHandlerOfAnInformerThatHasEndedIsNoError(t *testing.T) {
	pods := New(unreachable{}, &corev1.Pod{}, Options[*corev1.Pod]{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	pods.RunWithContext(ctx)
	if err := pods.On(func(_, _ *corev1.Pod) {}, func(*corev1.Pod) {}); err != nil {
		t.Error(err)
	}
}

// onePod is the client of an API server that has the pod "cached", and then sends the events of a watch.
type onePod struct{ events *watch.FakeWatcher }

func (onePod) List(context.Context, metav1.ListOptions) (*corev1.PodList, error) {
	return &corev1.PodList{Items: []corev1.Pod{*podNamed("cached")}}, nil
}

func (c onePod) Watch(_ context.Context, o metav1.ListOptions) (watch.Interface, error) {
	if o.SendInitialEvents != nil {
		return nil, errors.New("this server streams no lists")
	}
	return c.events, nil
}

func podNamed(name string) *corev1.Pod {
	return &corev1.Pod{Name: name, ResourceVersion: "1"}
}

func TestOnlyOnHandsOverTheCachedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := onePod{watch.NewFake()}
		pods := New(client, &corev1.Pod{}, Options[*corev1.Pod]{})
		go pods.RunWithContext(t.Context())
		WaitForCacheSync(t.Context(), pods)
		var all, changes []string
		noteIn := func(names *[]string) func(_, _ *corev1.Pod) {
			return func(_, is *corev1.Pod) { *names = append(*names, is.Name) }
		}
		if err := errors.Join(pods.On(noteIn(&all), nil), pods.OnChange(noteIn(&changes), nil)); err != nil {
			t.Fatal(err)
		}
		client.events.Add(podNamed("new"))
		client.events.Modify(podNamed("cached"))
		synctest.Wait()
		if !slices.Equal(all, []string{"cached", "new", "cached"}) || !slices.Equal(changes, all[1:]) {
			t.Errorf("On has got %v, and OnChange %v", all, changes)
		}
	})
}
