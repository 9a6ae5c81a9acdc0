package admission

import (
	"crypto/tls"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// Keeper keeps the certificate to serve with, by a watch of its Secret. Its informer must be
// run.
type Keeper struct {
	// Informer watches the one Secret.
	Informer watch.Informer[*corev1.Secret]
	pair     atomic.Pointer[tls.Certificate]
}

// NewKeeper returns the keeper of the Secret in the namespace.
func NewKeeper(client *kube.Clients, namespace string) (*Keeper, error) {
	k := &Keeper{Informer: watch.New(client.Secrets(namespace), &corev1.Secret{}, watch.Options[*corev1.Secret]{Narrow: Named(SecretName)})}
	// After the Secret is deleted, the last certificate stays in use.
	return k, k.Informer.On(func(_, is *corev1.Secret) { k.take(is) }, func(*corev1.Secret) {})
}

// Named narrows lists and watches to one object. With it, the permission to list and watch
// that one name is enough.
func Named(name string) func(*metav1.ListOptions) {
	return func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, name).String()
	}
}

// End returns the time at which the certificate ends, zero without one.
func (k *Keeper) End() time.Time {
	if pair := k.pair.Load(); pair != nil {
		return pair.Leaf.NotAfter
	}
	return time.Time{}
}

// take uses the certificate in the Secret from now on, unless it is damaged.
func (k *Keeper) take(secret *corev1.Secret) {
	c := CertificateOf(secret.Data)
	if pair, err := tls.X509KeyPair(c.Certificate, c.Key); err == nil {
		k.pair.Store(&pair)
	}
}

// Listen wraps a listener with TLS (1.2 or later) and the current certificate. Without
// one, every handshake fails.
func (k *Keeper) Listen(l net.Listener) net.Listener {
	return tls.NewListener(l, &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			pair := k.pair.Load()
			if pair == nil {
				return nil, fmt.Errorf("serve the webhook: %w", errNotYet)
			}
			return pair, nil
		},
	})
}
