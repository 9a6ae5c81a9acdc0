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

// CertificateKeeper holds the webhook's current serving certificate, and updates it by watching the Secret.
// The caller must run the Informer.
type CertificateKeeper struct {
	// Informer watches only the webhook's Secret.
	Informer watch.Informer[*corev1.Secret]
	keyPair  atomic.Pointer[tls.Certificate]
}

// NewCertificateKeeper returns a Keeper for the webhook's Secret in the namespace.
func NewCertificateKeeper(client *kube.Clients, namespace string) (*CertificateKeeper, error) {
	k := &CertificateKeeper{Informer: watch.New(client.Secrets(namespace), &corev1.Secret{}, watch.Options[*corev1.Secret]{Narrow: SelectByObjectName(SecretName)})}
	// After the Secret is deleted, the last certificate stays in use.
	return k, k.Informer.On(func(_, is *corev1.Secret) { k.loadCertificate(is) }, nil)
}

// SelectByObjectName returns an option that restricts a list or watch to the object with this name. An RBAC
// rule for that one name is then enough.
func SelectByObjectName(name string) func(*metav1.ListOptions) {
	return func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, name).String()
	}
}

// End returns the certificate's expiry time, or zero if there is no certificate.
func (k *CertificateKeeper) End() time.Time {
	if pair := k.keyPair.Load(); pair != nil {
		return pair.Leaf.NotAfter
	}
	return time.Time{}
}

// loadCertificate switches to the certificate in the Secret, unless that certificate is damaged.
func (k *CertificateKeeper) loadCertificate(secret *corev1.Secret) {
	c := CertificateFromSecretData(secret.Data)
	if pair, err := tls.X509KeyPair(c.Certificate, c.Key); err == nil {
		k.keyPair.Store(&pair)
	}
}

// Listen wraps a listener with TLS 1.2 or later, using the current certificate. Every handshake fails while
// there is no certificate.
func (k *CertificateKeeper) Listen(l net.Listener) net.Listener {
	return tls.NewListener(l, &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			pair := k.keyPair.Load()
			if pair == nil {
				return nil, fmt.Errorf("serve the webhook: %w", errNoCertificate)
			}
			return pair, nil
		},
	})
}
