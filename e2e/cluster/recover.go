package cluster

import (
	"context"
	"fmt"
	"strings"
)

// Recover undoes what an interrupted demo or scenario may have left in the way of [Cluster.Install]. No other
// run may be at work on the cluster.
func (c *Cluster) Recover(ctx context.Context) error {
	if err := c.StartAPIServer(ctx); err != nil {
		return err
	}
	if err := c.onEveryNode(ctx, repairJournalDisk); err != nil {
		return err
	}
	if err := c.StartKubelets(ctx); err != nil {
		return err
	}
	if _, err := c.Kubectl(ctx, "", "uncordon", "--selector", "kubernetes.io/os=linux"); err != nil {
		return err
	}
	if err := c.recoverRelease(ctx); err != nil {
		return fmt.Errorf("end an interrupted operation of helm: %w", err)
	}
	return nil
}

// recoverRelease ends the operation of a helm that was killed. Helm records each revision in a Secret, and
// refuses to work while the last one is pending. The next revision adopts the objects of a forgotten one.
func (c *Cluster) recoverRelease(ctx context.Context) error {
	const pending = "owner=helm,name=" + Release + ",status in (pending-install,pending-upgrade,pending-rollback)"
	if _, err := c.Kubectl(ctx, "", "--namespace", Namespace, "delete", "secrets", "--selector", pending); err != nil {
		return err
	}
	leaving, err := c.Helm(ctx, "list", "--namespace", Namespace, "--short", "--uninstalling", "--filter", "^"+Release+"$")
	if err != nil || strings.TrimSpace(leaving) == "" {
		return err
	}
	_, err = c.Helm(ctx, "uninstall", Release, "--namespace", Namespace, "--wait")
	return err
}
