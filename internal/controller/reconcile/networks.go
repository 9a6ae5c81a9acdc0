package reconcile

import (
	"context"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// AwaitNetworkKind waits until the CRD of NetworkAttachmentDefinitions is installed, and returns false if ctx ends
// first. An informer that started earlier would fill the log.
func AwaitNetworkKind(ctx context.Context, client *kube.Clients, poll time.Duration) bool {
	for {
		if _, err := client.Networks(metav1.NamespaceAll).List(ctx, metav1.ListOptions{Limit: 1}); err == nil {
			return true
		}
		if !clock.Sleep(ctx, poll, nil) {
			return false
		}
	}
}
