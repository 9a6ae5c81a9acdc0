package admission

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"
	"time"
)

// These constants name the objects that the chart installs for the webhook: the Service and the Secret in the
// release's namespace, and the two webhook configurations.
const (
	ServiceName              = "holdfast-webhook"
	SecretName               = "holdfast-webhook"
	WebhookConfigurationName = "holdfast"
)

// These constants are the keys of the Secret's data. All values are PEM-encoded.
const (
	secretKeyCertificate = "tls.crt"
	secretKeyPrivateKey  = "tls.key"
	secretKeyCABundle    = "ca.crt"
)

const (
	// certificateLifetime is how long a certificate is valid. certificateRenewalLeadTime is how long before
	// its expiry a certificate becomes due for renewal. Both are long because renewal happens at a chart
	// upgrade, and years may pass without an upgrade.
	certificateLifetime        = 10 * 365 * 24 * time.Hour
	certificateRenewalLeadTime = certificateLifetime / 3
	// maxClockSkew is how far a new certificate is backdated, in case clocks differ.
	maxClockSkew = time.Hour
)

// Certificate is the webhook's serving certificate, together with the CA certificates that API servers verify
// it with.
type Certificate struct {
	// Certificate and Key are the server's certificate and private key, PEM-encoded.
	Certificate, Key []byte
	// Authorities is the PEM-encoded CA bundle for API servers. The first CA signed Certificate. The second
	// CA signed the previous certificate, which some webhook servers still use for a moment after a renewal.
	Authorities []byte
}

// WebhookDNSName returns the DNS name by which API servers call the webhook that runs in the namespace.
func WebhookDNSName(namespace string) string { return ServiceName + "." + namespace + ".svc" }

// NewCertificate returns a certificate for the hosts (DNS names or IP addresses) that is valid for ten years
// from now. The CA's private key is discarded, so each certificate has its own CA. before is the certificate
// being replaced.
func NewCertificate(now time.Time, before Certificate, hosts ...string) (Certificate, error) {
	authority, sign, err := newSelfSignedCA(now)
	if err != nil {
		return Certificate{}, fmt.Errorf("make an authority for the webhook: %w", err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Certificate{}, fmt.Errorf("make a key for the webhook: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()), Subject: pkix.Name{CommonName: hosts[0]},
		NotBefore: now.Add(-maxClockSkew), NotAfter: now.Add(certificateLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, authority, key.Public(), sign)
	if err != nil {
		return Certificate{}, fmt.Errorf("make a certificate for the webhook: %w", err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Certificate{}, fmt.Errorf("write the key of the webhook: %w", err)
	}
	return Certificate{
		Certificate: encodePEM("CERTIFICATE", der),
		Key:         encodePEM("PRIVATE KEY", private),
		Authorities: append(encodePEM("CERTIFICATE", authority.Raw), before.unexpiredSigningCA(now)...),
	}, nil
}

func newSelfSignedCA(now time.Time) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()), Subject: pkix.Name{CommonName: "holdfast-webhook " + now.UTC().Format(time.RFC3339)},
		NotBefore: now.Add(-maxClockSkew), NotAfter: now.Add(certificateLifetime),
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, err
	}
	authority, err := x509.ParseCertificate(der)
	return authority, key, err
}

func encodePEM(blockType string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der})
}

// unexpiredSigningCA returns the PEM-encoded CA that signed the certificate, or nil if that CA is damaged or has
// expired.
func (c Certificate) unexpiredSigningCA(now time.Time) []byte {
	first, _ := pem.Decode(c.Authorities)
	if first == nil {
		return nil
	}
	parsed, err := x509.ParseCertificate(first.Bytes)
	if err != nil || now.After(parsed.NotAfter) {
		return nil
	}
	return pem.EncodeToMemory(first)
}

// errNoCertificate means that no certificate has been created yet.
var errNoCertificate = errors.New("there is no certificate yet")

// Check returns an error if the certificate has to be replaced: it is missing, damaged, issued for another
// host, not signed by its own CA bundle, or close to expiry.
func (c Certificate) Check(now time.Time, host string) error {
	if len(c.Certificate) == 0 {
		return errNoCertificate
	}
	pair, err := tls.X509KeyPair(c.Certificate, c.Key)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.Authorities)
	_, err = pair.Leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: roots, CurrentTime: now})
	if err != nil {
		return err
	}
	if end := pair.Leaf.NotAfter; now.After(end.Add(-certificateRenewalLeadTime)) {
		return fmt.Errorf("it ends at %s", end.UTC().Format(time.RFC3339))
	}
	return nil
}

// Data returns the certificate as the data of a Secret.
func (c Certificate) Data() map[string][]byte {
	return map[string][]byte{secretKeyCertificate: c.Certificate, secretKeyPrivateKey: c.Key, secretKeyCABundle: c.Authorities}
}

// CertificateFromSecretData returns the certificate in the data of a Secret.
func CertificateFromSecretData(data map[string][]byte) Certificate {
	return Certificate{Certificate: data[secretKeyCertificate], Key: data[secretKeyPrivateKey], Authorities: data[secretKeyCABundle]}
}

// Equal reports whether c and d have the same certificate, key and CA bundle.
func (c Certificate) Equal(d Certificate) bool {
	return slices.EqualFunc([][]byte{c.Certificate, c.Key, c.Authorities}, [][]byte{d.Certificate, d.Key, d.Authorities}, bytes.Equal)
}
