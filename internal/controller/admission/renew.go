package admission

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"time"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// certificateCheckInterval is how often [RenewCertificatePeriodically] checks the certificate and the webhook
// configurations.
const certificateCheckInterval = 10 * time.Second

// RenewCertificatePeriodically keeps the webhook's certificate valid by calling [RenewCertificateIfDue]
// periodically, until ctx ends. Only installations with the manifests of the first release need it; there the
// agents do the controller's work. The current chart instead runs a job that calls [RenewCertificateIfDue] at
// each installation and upgrade.
func RenewCertificatePeriodically(ctx context.Context, clients *kube.Clients, namespace string, log *slog.Logger) {
	wait.UntilWithContext(ctx, func(ctx context.Context) {
		var reason, err error
		panics.Run(ctx, "renew the certificate", SecretName, func() { reason, err = RenewCertificateIfDue(ctx, clients, namespace) })
		switch {
		case err != nil && ctx.Err() == nil:
			log.Warn("renew the webhook's certificate", "outcome", "retry", "err", err)
		case reason != nil:
			log.Info("the webhook has a new certificate", "reason", reason.Error())
		}
	}, certificateCheckInterval)
}

// RenewCertificateIfDue replaces the webhook's certificate if necessary. It returns the reason for the
// replacement, or nil if the certificate was kept. The certificate is stored in a Secret, which the webhook
// servers read. Its CA is stored in the two webhook configurations, so that API servers trust it. The chart
// installs all three objects without these fields, so a chart upgrade leaves the fields unchanged.
//
// RenewCertificateIfDue writes the new CA bundle first, so that API servers trust both the new and the previous certificate.
// A failure between the writes only leaves an unused CA in the bundle.
func RenewCertificateIfDue(ctx context.Context, clients *kube.Clients, namespace string) (reason, err error) {
	secrets := clients.Secrets(namespace)
	secret, err := secrets.Get(ctx, SecretName, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("read Secret %s/%s (the chart installs it: helm upgrade brings it back): %w", namespace, SecretName, err)
	}
	now, host := time.Now(), WebhookDNSName(namespace)
	is := CertificateFromSecretData(secret.Data)
	if reason = is.Check(now, host); reason == nil {
		return nil, updateCABundles(ctx, clients, is.Authorities)
	}
	next, err := NewCertificate(now, is, host)
	if err != nil {
		return nil, err
	}
	if err := updateCABundles(ctx, clients, next.Authorities); err != nil {
		return nil, err
	}
	secret.Data = next.Data()
	if _, err := secrets.Update(ctx, secret, metav1.UpdateOptions{}); err != nil {
		return nil, fmt.Errorf("write Secret %s/%s: %w", namespace, SecretName, err)
	}
	return reason, nil
}

// updateCABundles writes the CA bundle into both webhook configurations, if they exist.
func updateCABundles(ctx context.Context, clients *kube.Clients, authorities []byte) error {
	validations, mutations := clients.ValidatingWebhooks(), clients.MutatingWebhooks()
	validating, err := validations.Get(ctx, WebhookConfigurationName, metav1.GetOptions{})
	if err == nil {
		was := validating.DeepCopy()
		for i := range validating.Webhooks {
			setCABundle(&validating.Webhooks[i].ClientConfig, authorities)
		}
		if !equality.Semantic.DeepEqual(was.Webhooks, validating.Webhooks) {
			_, err = validations.Update(ctx, validating, metav1.UpdateOptions{})
		}
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the authority into ValidatingWebhookConfiguration %s: %w", WebhookConfigurationName, err)
	}
	mutating, err := mutations.Get(ctx, WebhookConfigurationName, metav1.GetOptions{})
	if err == nil {
		was := mutating.DeepCopy()
		for i := range mutating.Webhooks {
			setCABundle(&mutating.Webhooks[i].ClientConfig, authorities)
		}
		if !equality.Semantic.DeepEqual(was.Webhooks, mutating.Webhooks) {
			_, err = mutations.Update(ctx, mutating, metav1.UpdateOptions{})
		}
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the authority into MutatingWebhookConfiguration %s: %w", WebhookConfigurationName, err)
	}
	return nil
}

func setCABundle(client *admissionregistrationv1.WebhookClientConfig, authorities []byte) {
	if !bytes.Equal(client.CABundle, authorities) {
		client.CABundle = bytes.Clone(authorities)
	}
}
