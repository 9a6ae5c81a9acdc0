package survey

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// surveyedPods is the size of the cluster of the benchmark.
const surveyedPods = 10_000

// BenchmarkSurvey surveys a new pool in a cluster of many pods. In the case "pods" no pod has an
// address of the pool. In the case "pins" every pod has one, and the survey pins them all.
func BenchmarkSurvey(b *testing.B) {
	config := cluster.NewRESTConfig(apitest.Start(b), "benchmark")
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		b.Fatal(err)
	}
	c, err := cluster.New(config, &http.Client{Transport: client.Transport})
	if err != nil {
		b.Fatal(err)
	}
	var group errgroup.Group
	group.SetLimit(50)
	addr := netip.MustParseAddr("10.6.0.0")
	for i := range surveyedPods {
		at := addr
		addr = addr.Next()
		group.Go(func() error { return settledPod(b.Context(), c, i, at) })
	}
	if err := group.Wait(); err != nil {
		b.Fatal(err)
	}
	for name, ips := range map[string]string{"pods": "10.7.0.0-10.7.255.255", "pins": "10.6.0.0-10.6.255.255"} {
		b.Run(name, func(b *testing.B) {
			for i := range b.N {
				s := New(c, identity.AddressKeepingRules{StatefulSets: true})
				pool := &v2beta1.SpiderIPPool{
					Name: fmt.Sprint(name, i), Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/15", IPs: v2beta1.Ranges{ips}},
				}
				if err := s.SurveyPool(b.Context(), pool, time.Now()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// settledPod creates a running pod of a usual size.
func settledPod(ctx context.Context, c *cluster.Client, i int, addr netip.Addr) error {
	env := corev1.EnvVar{Name: "SETTINGS", Value: strings.Repeat("setting=value ", 250)}
	p, err := c.Kube().Pods("default").Create(ctx, &corev1.Pod{
		Name: fmt.Sprintf("web-%d", i),
		Spec: corev1.PodSpec{
			NodeName: fmt.Sprintf("node-%d", i%200), Containers: []corev1.Container{{Name: "c", Image: "nginx", Env: []corev1.EnvVar{env}}},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	p.Status.Phase, p.Status.PodIP, p.Status.PodIPs = corev1.PodRunning, addr.String(), []corev1.PodIP{{IP: addr.String()}}
	_, err = c.Kube().Pods("default").UpdateStatus(ctx, p, metav1.UpdateOptions{})
	return err
}
