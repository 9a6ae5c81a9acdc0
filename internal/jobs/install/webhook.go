package install

import (
	"context"
	"time"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// retryPause is the pause after a failed attempt.
const retryPause = time.Second

// WebhookCertificate makes a certificate for the admission webhook of the release in a namespace,
// unless there is one that is valid for years, and has API servers trust it. It tries until ctx
// ends. It returns why it made one, or nil.
func WebhookCertificate(ctx context.Context, api *rest.Config, namespace string) (reason, err error) {
	client, err := cluster.New(cluster.Config(api, "holdfast-webhook-certificate"), nil)
	if err != nil {
		return nil, err
	}
	err = untilDone(ctx, func() (failed error) {
		reason, failed = admission.Renew(ctx, client.Kube(), namespace)
		return failed
	})
	if err != nil {
		return nil, err
	}
	return reason, nil
}

// untilDone repeats an attempt until it succeeds or ctx ends.
func untilDone(ctx context.Context, attempt func() error) (err error) {
	for {
		failed := attempt()
		if failed == nil {
			return nil
		}
		if err == nil || ctx.Err() == nil { // the end of ctx explains nothing
			err = failed
		}
		if !clock.Sleep(ctx, retryPause, nil) {
			return err
		}
	}
}
