package netpolicy

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// writtenWarning is the warning that a policy's event has. The zero value stands for none.
type writtenWarning struct {
	// interfaces has the first of the uncovered interfaces, and count is the number of all.
	interfaces []attachment
	count      int
	reason     string
	message    string
	at         time.Time
	// checkedAt is when the policy was last compared with the pods.
	checkedAt time.Time
}

func (s Settings) newWarning(p *policy.Policy, found gaps) writtenWarning {
	wrong := s.warn(p, found)
	named := slices.Clone(found.sortedInterfaces()[:min(len(found), maxInterfacesNamed)])
	message := bounded.Shorten(strings.Join(wrong.lines, "; "), bounded.MessageBytes)
	return writtenWarning{interfaces: named, count: len(found), reason: wrong.reason, message: message, at: time.Now()}
}

// updateEvent brings the event of a policy up to date if that is due. It returns the warning that the event
// then has, and the time until the next write is due, which is zero if the policy has no warning.
func (r *reconciler) updateEvent(ctx context.Context, p *policy.Policy, next, last writtenWarning) (writtenWarning, time.Duration, error) {
	if next.message == "" {
		if last.message == "" {
			return last, 0, nil
		}
		const message = "the policy covers its pods, except in the networks that it exempts"
		return writtenWarning{}, 0, writeEvent(ctx, r.kube, p, corev1.EventTypeNormal, "WarningEnded", message)
	}
	var pause time.Duration
	if next.message == last.message {
		pause = r.timing.refresh
	} else if next.count == last.count && slices.Equal(next.interfaces, last.interfaces) {
		pause = r.timing.podListUpdate
	}
	if wait := time.Until(last.at.Add(pause)); wait > 0 {
		return last, wait, nil
	}
	return next, r.timing.refresh, writeEvent(ctx, r.kube, p, corev1.EventTypeWarning, next.reason, next.message)
}

// writeEvent creates or overwrites the only event that a policy gets. Each write extends the event's life.
// client-go's recorder does not serve here: it creates an event for each new text, and drops events silently.
func writeEvent(ctx context.Context, client *kube.Clients, p *policy.Policy, eventType, reason, message string) error {
	now := metav1.Now()
	event := &corev1.Event{
		Namespace: p.Namespace, Name: "holdfast." + string(p.UID),
		InvolvedObject: corev1.ObjectReference{
			APIVersion: networkingv1.SchemeGroupVersion.String(), Kind: "NetworkPolicy", Namespace: p.Namespace, Name: p.Name, UID: p.UID,
		},
		Source: corev1.EventSource{Component: "holdfast"}, ReportingController: "holdfast",
		Type: eventType, Reason: reason, Message: message, FirstTimestamp: now, LastTimestamp: now, Count: 1,
	}
	patch, err := json.Marshal(event)
	if err == nil {
		_, err = client.Events(p.Namespace).Patch(ctx, event.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if apierrors.IsNotFound(err) {
		_, err = client.Events(p.Namespace).Create(ctx, event, metav1.CreateOptions{})
	}
	if err != nil && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return fmt.Errorf("write the event of NetworkPolicy %s/%s: %w", p.Namespace, p.Name, err)
	}
	return nil
}
