// Package admission keeps the names that earlier releases exported for the admission webhook.
//
// Deprecated: the code is in internal/controller/admission.
package admission

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"go4.org/netipx"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// Deprecated: these types are internal to Holdfast.
type (
	Certificate = admission.Certificate
	Config      = admission.Config
	Handler     = admission.Handler
	Keeper      = admission.CertificateKeeper
	Operation   = admission.Operation
	Render      = admission.Render
	Rules       = admission.Rules
)

// Deprecated: these constants are internal to Holdfast.
const (
	AnnotationDeleteInUse = admission.AnnotationDeleteInUse
	AnnotationKeepPool    = admission.AnnotationKeepPool
	ConfigurationName     = admission.WebhookConfigurationName
	PathMutate            = admission.PathMutate
	PathValidate          = admission.PathValidate
	SecretName            = admission.SecretName
	ServiceName           = admission.ServiceName
)

// Deprecated: CertificateOf is internal to Holdfast.
func CertificateOf(data map[string][]byte) Certificate {
	return admission.CertificateFromSecretData(data)
}

// Deprecated: DefaultNetwork is internal to Holdfast.
func DefaultNetwork(smc *v2beta1.SpiderMultusConfig) []Operation {
	return admission.GroupLabelsPatch(smc)
}

// Deprecated: DefaultPool is internal to Holdfast.
func DefaultPool(p *v2beta1.SpiderIPPool) []Operation { return admission.PoolDefaultsPatch(p) }

// Deprecated: DefaultReservedIP is internal to Holdfast.
func DefaultReservedIP(r *v2beta1.SpiderReservedIP) []Operation {
	return admission.ReservedIPDefaultsPatch(r)
}

// Deprecated: Dropped is internal to Holdfast.
func Dropped(is, was *v2beta1.SpiderIPPool) *netipx.IPSet {
	return admission.AddressesRemovedFromPool(is, was)
}

// Deprecated: GroupAnnotations is internal to Holdfast.
func GroupAnnotations() []string { return admission.NetworkGroupAnnotationKeys() }

// Deprecated: Host is internal to Holdfast.
func Host(namespace string) string { return admission.WebhookDNSName(namespace) }

// Deprecated: KeepCertificate is internal to Holdfast.
func KeepCertificate(ctx context.Context, clients *kube.Clients, namespace string, log *slog.Logger) {
	admission.RenewCertificatePeriodically(ctx, clients, namespace, log)
}

// Deprecated: Labels is internal to Holdfast.
func Labels(p *v2beta1.SpiderIPPool) map[string]string { return admission.DesiredPoolLabels(p) }

// Deprecated: MarkRouted is internal to Holdfast.
func MarkRouted(p *v2beta1.SpiderIPPool) Operation { return admission.RoutedAnnotationPatch(p, true) }

// Deprecated: Named is internal to Holdfast.
func Named(name string) func(*metav1.ListOptions) { return admission.SelectByObjectName(name) }

// Deprecated: Network is internal to Holdfast.
func Network(is, was *v2beta1.SpiderMultusConfig, others []v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata, render Render) field.ErrorList {
	return admission.ValidateMultusConfig(is, was, others, definition, render)
}

// Deprecated: NewCertificate is internal to Holdfast.
func NewCertificate(now time.Time, before Certificate, hosts ...string) (Certificate, error) {
	return admission.NewCertificate(now, before, hosts...)
}

// Deprecated: NewHandler is internal to Holdfast.
func NewHandler(c Config) http.Handler { return admission.NewHandler(c) }

// Deprecated: NewKeeper is internal to Holdfast.
func NewKeeper(client *kube.Clients, namespace string) (*Keeper, error) {
	return admission.NewCertificateKeeper(client, namespace)
}

// Deprecated: OtherOwners is internal to Holdfast.
func OtherOwners(p *v2beta1.SpiderIPPool) []metav1.OwnerReference {
	return admission.OwnersExceptSpiderSubnets(p)
}

// Deprecated: Pool is internal to Holdfast.
func Pool(is, was *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool, r Rules) field.ErrorList {
	return admission.ValidatePool(is, was, others, r)
}

// Deprecated: Renew is internal to Holdfast.
func Renew(ctx context.Context, clients *kube.Clients, namespace string) (reason, err error) {
	return admission.RenewCertificateIfDue(ctx, clients, namespace)
}

// Deprecated: ReservedIP is internal to Holdfast.
func ReservedIP(is, was *v2beta1.SpiderReservedIP) field.ErrorList {
	return admission.ValidateReservedIP(is, was)
}

// Deprecated: Users is internal to Holdfast.
func Users(ctx context.Context, kinds *crds.Clients, pool *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (map[netip.Addr]string, error) {
	return admission.PodsUsingPool(ctx, kinds, pool, others)
}

// Deprecated: use [v2beta1.SpiderMultusConfig.DefinitionName].
func DefinitionName(smc *v2beta1.SpiderMultusConfig) string { return smc.DefinitionName() }
