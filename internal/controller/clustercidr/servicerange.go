package clustercidr

import (
	"context"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// refusedServiceSource returns the source for API servers without ServiceCIDRs, which came with Kubernetes
// 1.33. Such a server names its range when it refuses a Service with an address outside of that range. The
// Service is a dry run. The chart permits it only on these versions, so a missing permission is no error.
func (s cidrSources) refusedServiceSource() cidrSource {
	return cidrSource{"the API server's range of Services", func(ctx context.Context) ([]netip.Prefix, error) {
		var all []netip.Prefix
		for _, unusable := range []string{"0.0.0.1", "100::1"} {
			service := &corev1.Service{
				ObjectMeta: metav1.ObjectMeta{GenerateName: "holdfast-range-"},
				Spec:       corev1.ServiceSpec{ClusterIP: unusable, Ports: []corev1.ServicePort{{Port: 1}}},
			}
			err := s.kube.REST().Post().Namespace(metav1.NamespaceDefault).Resource("services").
				Param("dryRun", metav1.DryRunAll).Body(service).Do(ctx).Error()
			if err == nil || apierrors.IsForbidden(err) {
				continue
			}
			if !apierrors.IsInvalid(err) {
				return nil, err
			}
			// The refusal names no range if the cluster lacks this IP version.
			_, text, _ := strings.Cut(err.Error(), "The range of valid IPs is ")
			if network, err := netip.ParsePrefix(text); err == nil {
				all = append(all, network.Masked())
			}
		}
		return all, nil
	}}
}
