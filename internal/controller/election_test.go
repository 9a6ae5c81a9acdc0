package controller

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
)

// TestElection has agents stand for election on a real API server, each test in
// a namespace of its own.
func TestElection(t *testing.T) {
	t.Parallel()
	config := cluster.NewRESTConfig(servers.Config(t), "holdfast-test")
	for name, test := range map[string]func(*testing.T, *poll){
		"waiting-controller-asks-seldom":                              waitingAsksSeldom,
		"holder-that-resigns-is-followed-at-once":                     resigned,
		"silent-holder-is-followed-after-its-duration-and-not-before": silent,
		"holder-that-renews-is-not-followed":                          renewed,
		"one-of-many-is-elected":                                      oneOfMany,
		"holder-that-is-cut-off-ceases-before-it-is-followed":         cutOff,
		"holder-whose-requests-hang-ceases-before-it-is-followed":     hanging,
		"holder-whose-last-answer-is-late-ceases-in-time":             lateAnswer,
		"former-holder-leaves-the-lease-of-its-successor":             succeeded,
		"holder-whose-answers-get-lost-goes-on":                       lossy,
		"controller-replaces-an-agent-at-once":                        preferred,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := &poll{t: t, config: config, namespace: name}
			var err error
			if p.kube, err = kubernetes.NewForConfig(config); err != nil {
				t.Fatal(err)
			}
			_, err = p.kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
			if err != nil {
				t.Fatal(err)
			}
			test(t, p)
		})
	}
}

// brisk is a pace for tests.
func brisk() electionTiming {
	return electionTiming{leaseDuration: 3 * time.Second, renewDeadline: 1500 * time.Millisecond, pollInterval: 100 * time.Millisecond, renewInterval: 500 * time.Millisecond}
}

// poll is one election.
type poll struct {
	t         *testing.T
	config    *rest.Config
	kube      kubernetes.Interface
	namespace string
	// serving is how many think that they are elected.
	serving atomic.Int32
	// inAgent is whether the candidates that begin are parts of agents.
	inAgent bool
}

// candidate is an agent that takes part.
type candidate struct {
	end func()
	// asked is the number of its requests.
	asked atomic.Int32
	// cut is set while all its requests fail, and lossy while every other answer to a
	// write is lost.
	cut, lossy atomic.Bool
	// hangs is set while its requests get no answer. If lateBy is set, the answer to its next write
	// takes so many nanoseconds, and all later requests hang.
	hangs   atomic.Bool
	lateBy  atomic.Int64
	written atomic.Int32
	serving atomic.Bool
	terms   atomic.Int32
}

// candidate lets an agent take part until the test ends or end is called.
func (p *poll) candidate(name string, pace electionTiming) *candidate {
	p.t.Helper()
	c := &candidate{}
	config := rest.CopyConfig(p.config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return apitest.Transport(func(r *http.Request) (*http.Response, error) {
			c.asked.Add(1)
			if c.cut.Load() {
				return nil, errors.New("cut off")
			}
			if c.hangs.Load() {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			answer, err := next.RoundTrip(r)
			if late := time.Duration(c.lateBy.Load()); late > 0 && r.Method == http.MethodPut {
				c.hangs.Store(true)
				clock.Sleep(r.Context(), late, nil)
			}
			if err == nil && r.Method == http.MethodPut && c.written.Add(1)%2 == 0 && c.lossy.Load() {
				return nil, errors.Join(errors.New("the answer is lost"), answer.Body.Close())
			}
			return answer, err
		})
	})
	store, err := cluster.New(config, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	e := newController(p.t, store, name)
	e.Namespace, e.timing, e.options.InAgent = p.namespace, pace, p.inAgent
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		err := e.runElection(ctx, func(ctx context.Context) {
			if n := p.serving.Add(1); n != 1 {
				p.t.Errorf("%d are elected at once", n)
			}
			c.terms.Add(1)
			c.serving.Store(true)
			<-ctx.Done()
			c.serving.Store(false)
			p.serving.Add(-1)
		})
		if err != nil {
			p.t.Errorf("%s: %v", name, err)
		}
	})
	c.end = sync.OnceFunc(func() { cancel(); running.Wait() })
	p.t.Cleanup(c.end)
	return c
}

func (p *poll) lease() *coordinationv1.Lease {
	l, err := p.kube.CoordinationV1().Leases(p.namespace).Get(p.t.Context(), restore.ElectionLeaseName, metav1.GetOptions{})
	if err != nil {
		return nil
	}
	return l
}

// hold gives the Lease to another controller, or to an agent.
func (p *poll) hold(controller bool) {
	p.t.Helper()
	other, seconds, now := "other", int32(3), metav1.NowMicro()
	_, err := p.kube.CoordinationV1().Leases(p.namespace).Create(p.t.Context(), &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Name: restore.ElectionLeaseName, Annotations: map[string]string{preferredAnnotation: map[bool]string{true: other}[controller]}},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &other, LeaseDurationSeconds: &seconds, AcquireTime: &now, RenewTime: &now},
	}, metav1.CreateOptions{})
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *poll) renew() {
	p.t.Helper()
	l, now := p.lease(), metav1.NowMicro()
	l.Spec.RenewTime = &now
	if _, err := p.kube.CoordinationV1().Leases(p.namespace).Update(p.t.Context(), l, metav1.UpdateOptions{}); err != nil {
		p.t.Fatal(err)
	}
}

// until waits for what is to come within half a minute.
func (p *poll) until(is func() bool, expectation string) {
	p.t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for !is() {
		if time.Now().After(deadline) {
			p.t.Fatalf("not in half a minute: %s", expectation)
		}
		select {
		case <-p.t.Context().Done():
			p.t.Fatal(expectation)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func waitingAsksSeldom(t *testing.T, p *poll) {
	pace := brisk()
	pace.pollInterval = 200 * time.Millisecond
	first := p.candidate("first", pace)
	p.until(first.serving.Load, "the only one is elected")
	second := p.candidate("second", pace)
	began := time.Now()
	for i := range 10 {
		before := p.lease().ResourceVersion
		p.until(func() bool { return p.lease().ResourceVersion != before }, fmt.Sprint("renewal ", i))
	}
	if n, most := second.asked.Load(), time.Since(began)/pace.pollInterval+2; n > int32(most) {
		t.Errorf("a controller that waits has made %d requests, %d at most", n, most)
	}
}

func resigned(_ *testing.T, p *poll) {
	slow := defaultElectionTiming()
	first := p.candidate("first", slow)
	p.until(first.serving.Load, "the only one is elected")
	second := p.candidate("second", slow)
	p.until(func() bool { return second.asked.Load() > 0 }, "the second waits")
	first.end()
	p.until(second.serving.Load, "the second follows") // 40 s before the Lease runs out
}

func silent(t *testing.T, p *poll) {
	p.hold(true)
	began := time.Now()
	c := p.candidate("next", brisk())
	p.until(c.serving.Load, "the agent that waited is elected")
	if waited := time.Since(began); waited < brisk().leaseDuration {
		t.Errorf("it was followed after %s, while it may have held the Lease", waited)
	}
}

func renewed(t *testing.T, p *poll) {
	p.hold(true)
	c := p.candidate("next", brisk())
	for began := time.Now(); time.Since(began) < 2*brisk().leaseDuration; {
		before := c.asked.Load()
		p.until(func() bool { return c.asked.Load() > before }, "it reads the Lease")
		p.renew()
	}
	if c.serving.Load() {
		t.Error("it replaces a holder that renews the Lease")
	}
	p.until(c.serving.Load, "it replaces a holder that is gone")
}

func oneOfMany(t *testing.T, p *poll) {
	const many = 30
	p.hold(true)
	var all []*candidate
	pace := brisk()
	for i := range many {
		all = append(all, p.candidate(fmt.Sprint("agent-", i), pace))
	}
	serving := func() *candidate {
		for _, c := range all {
			if c.serving.Load() {
				return c
			}
		}
		return nil
	}
	for range 3 {
		p.until(func() bool { return serving() != nil }, "one is elected")
		was := serving()
		was.end()
		p.until(func() bool { return serving() != nil && serving() != was }, "another follows")
	}
	asked := int32(0)
	for _, c := range all {
		asked += c.asked.Load()
	}
	t.Logf("%d requests by %d agents in four terms", asked, many)
}

// cutOff relies on candidate, which fails if two agents are elected at once.
func cutOff(_ *testing.T, p *poll) {
	first := p.candidate("first", brisk())
	p.until(first.serving.Load, "the only one is elected")
	second := p.candidate("second", brisk())
	p.until(func() bool { return second.asked.Load() > 0 }, "the second waits")
	first.cut.Store(true)
	p.until(second.serving.Load, "the second follows")
	first.cut.Store(false) // or it cannot end
}

// patient is a pace at which the Lease expires within two deadlines, as it does at the default pace.
func patient() electionTiming {
	return electionTiming{leaseDuration: 7 * time.Second, renewDeadline: 5 * time.Second, pollInterval: 100 * time.Millisecond, renewInterval: 300 * time.Millisecond}
}

// replaceAfter lets a holder fail. It relies on candidate, which fails if two are elected at once.
func (p *poll) replaceAfter(fail func(*candidate)) {
	first := p.candidate("first", patient())
	p.until(first.serving.Load, "the only one is elected")
	second := p.candidate("second", patient())
	p.until(func() bool { return second.asked.Load() > 0 }, "the second waits")
	fail(first)
	p.until(second.serving.Load, "the second follows")
}

func hanging(_ *testing.T, p *poll) { p.replaceAfter(func(c *candidate) { c.hangs.Store(true) }) }

func lateAnswer(_ *testing.T, p *poll) {
	p.replaceAfter(func(c *candidate) { c.lateBy.Store(int64(4 * time.Second)) })
}

// succeeded has a holder that ends before it has seen that another one has the Lease.
func succeeded(t *testing.T, p *poll) {
	first := p.candidate("first", defaultElectionTiming())
	p.until(func() bool { return first.written.Load() > 0 }, "the only one renews the Lease")
	p.until(func() bool {
		l := p.lease()
		l.Spec.HolderIdentity, l.Annotations[preferredAnnotation] = new("other"), "other"
		_, err := p.kube.CoordinationV1().Leases(p.namespace).Update(t.Context(), l, metav1.UpdateOptions{})
		return err == nil
	}, "another one takes the Lease")
	first.end()
	if by := p.lease().Spec.HolderIdentity; by == nil || *by != "other" {
		t.Error("the former holder has released the Lease of its successor")
	}
}

func lossy(t *testing.T, p *poll) {
	c := p.candidate("only", brisk())
	p.until(c.serving.Load, "the only one is elected")
	c.lossy.Store(true)
	before := c.written.Load()
	p.until(func() bool { return c.written.Load() > before+20 }, "it renews the Lease")
	if n := c.terms.Load(); n != 1 {
		t.Errorf("it was elected %d times, want once", n)
	}
	c.lossy.Store(false)
}

// preferred has an agent of the first releases that holds the Lease, and controllers.
func preferred(t *testing.T, p *poll) {
	p.hold(false)
	p.inAgent = true
	waiting := p.candidate("waiting", defaultElectionTiming())
	p.until(func() bool { return waiting.asked.Load() > 0 }, "the other agent waits")
	p.inAgent = false
	first := p.candidate("first", defaultElectionTiming())
	p.until(first.serving.Load, "the controller is elected") // 40 s before the Lease expires
	second := p.candidate("second", defaultElectionTiming())
	p.until(func() bool { return second.asked.Load() > 0 }, "the second controller waits")
	before := p.lease().ResourceVersion
	p.until(func() bool { return p.lease().ResourceVersion != before }, "the first renews the Lease")
	if by := p.lease().Spec.HolderIdentity; by == nil || *by != "first" || first.terms.Load() != 1 {
		t.Errorf("the first controller was replaced, by %v", by)
	}
}
