package main

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/holdfast-ipam/holdfast/internal/install"
)

func webhookCertificateCommand() *cli.Command {
	return &cli.Command{
		Name:  "webhook-certificate",
		Usage: "make or renew the certificate of the admission webhook",
		Description: "Writes the certificate into Secret holdfast-webhook, and its authority into the webhook configurations\n" +
			"holdfast. A certificate that is valid for years stays. The chart runs this at each installation and upgrade.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "namespace", Required: true, EnvVars: []string{"POD_NAMESPACE"}, Usage: "`name` of the release's namespace"},
			&cli.DurationFlag{Name: "timeout", Value: 2 * time.Minute, Usage: "`time` for which failed attempts are repeated"},
			&cli.StringFlag{Name: "kubeconfig", Usage: "`path` of a kubeconfig; by default that of kubectl, or the pod's service account"},
			&cli.StringFlag{Name: "context", Usage: "`name` of a context in the kubeconfig"},
		},
		Action: runWebhookCertificate,
	}
}

func runWebhookCertificate(c *cli.Context) error {
	api, err := loadKubeconfig(c.String("kubeconfig"), c.String("context"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	reason, err := install.EnsureWebhookCertificate(ctx, api, c.String("namespace"))
	if err != nil {
		return err
	}
	if reason == nil {
		fmt.Fprintln(c.App.Writer, "the certificate is valid")
	} else {
		fmt.Fprintf(c.App.Writer, "made a certificate: %v\n", reason)
	}
	return nil
}
