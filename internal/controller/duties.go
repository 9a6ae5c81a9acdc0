package controller

import (
	"context"
	"log/slog"
	"sync"

	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/autopools"
	"github.com/holdfast-ipam/holdfast/internal/controller/clustercidr"
	"github.com/holdfast-ipam/holdfast/internal/controller/dns"
	"github.com/holdfast-ipam/holdfast/internal/controller/fence"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/controller/netpolicy"
	"github.com/holdfast-ipam/holdfast/internal/controller/pins"
	"github.com/holdfast-ipam/holdfast/internal/controller/placement"
	"github.com/holdfast-ipam/holdfast/internal/controller/poolstatus"
	"github.com/holdfast-ipam/holdfast/internal/controller/readiness"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/controller/refusals"
	"github.com/holdfast-ipam/holdfast/internal/controller/subnets"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// runReconcilers runs the leader's reconcilers until ctx ends. Each reconciler logs its name under the key
// "duty".
func (c *Controller) runReconcilers(ctx context.Context) {
	c.Log.Info("elected", "duty", "election")
	defer c.Log.Info("no longer elected", "duty", "election")
	c.metrics.StartLeading()
	defer c.metrics.StopLeading()
	conf := &c.config
	caches := reconcile.NewCaches(ctx, c.Cluster, conf.GC.Interval.Duration)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { caches.Run(ctx) })
	if conf.Subnets.EnableSubnets {
		wg.Go(func() { caches.Subnets.RunWithContext(ctx) })
	}
	surveyor := survey.New(c.Cluster, conf.Identities())
	holder := pins.NewIPAMClaimPinner(ctx, c.Cluster, caches)
	holder.MachinesKeepAddresses = conf.Identities().Machines
	settings := poolstatus.Settings{Rules: c.admissionRules(), Selection: why.AgentSettings{
		EnableIPv4: conf.EnableIPv4, EnableIPv6: conf.EnableIPv6, ClusterNetwork: conf.ClusterNetwork, RoutedNetwork: conf.RoutedNetwork,
		SharedNamespaces: conf.SharedNamespaces, InstallNamespace: c.Namespace, NoAutomaticPools: !conf.Subnets.MakesPools(),
	}}
	isOff := map[string]bool{
		"autopools": !conf.Subnets.MakesPools(),
		"dns":       !c.options.EndpointSlices,
		"placement": !c.options.ReplacePods || c.options.WebhookAddress == "",
		"refusals":  !c.options.ExplainRefusals,
		"subnets":   !conf.Subnets.EnableSubnets,
		"webhook":   !c.options.InAgent || c.options.WebhookAddress == "",
	}
	for name, run := range map[string]func(*slog.Logger){
		"gc": func(log *slog.Logger) {
			gc.Run(ctx, c.Cluster, conf.Identities(), surveyor, holder, c.metrics, caches, log)
		},
		"pins":       func(log *slog.Logger) { pins.Run(ctx, c.Cluster, caches, c.pinCheckPeriod, log) },
		"awaited":    func(log *slog.Logger) { pins.RunAwaited(ctx, c.Cluster, surveyor, caches, log) },
		"backups":    func(log *slog.Logger) { gc.CopyAddressesForBackups(ctx, c.Cluster, caches, log) },
		"erased":     func(log *slog.Logger) { gc.RestoreErasedStatuses(ctx, c.Cluster, caches, log) },
		"ipamclaims": func(log *slog.Logger) { holder.Run(ctx, log) },
		"finalizers": func(log *slog.Logger) { gc.RemoveEndpointFinalizers(ctx, c.Cluster, caches, log) },
		"fence":      func(log *slog.Logger) { fence.Run(ctx, c.Cluster, conf.HoldDown.Duration, c.metrics, caches, log) },
		"pools":      func(log *slog.Logger) { poolstatus.Run(ctx, c.Cluster, settings, c.metrics, surveyor, caches, log) },
		"networks":   func(log *slog.Logger) { multus.Run(ctx, c.Cluster, conf.PluginNamespaces, caches.Events, log) },
		"nodes":      func(log *slog.Logger) { c.untaintReadyNodes(ctx, caches, log) },
		"readiness":  func(log *slog.Logger) { readiness.Run(ctx, c.Kube, c.Namespace, caches.Nodes, c.Metrics, log) },
		"policies":   func(log *slog.Logger) { netpolicy.Run(ctx, c.Kube, c.networkPolicySettings(), caches, log) },
		"coordinators": func(log *slog.Logger) {
			clustercidr.Run(ctx, c.Cluster, conf.CiliumConfigMap, c.cidrRefreshInterval, log)
		},
		"autopools": func(log *slog.Logger) {
			autopools.Run(ctx, autopools.Config{
				Cluster: c.Cluster, Caches: caches, Surveyor: surveyor, Metrics: c.metrics,
				Settings: conf.Subnets, NoIPv4: !conf.EnableIPv4, NoIPv6: !conf.EnableIPv6,
			}, log)
		},
		"dns": func(log *slog.Logger) {
			onlyKept := conf.Endpoints == daemon.EndpointsForStatefulSetsOnly
			dns.Run(ctx, dns.Config{Kube: c.Kube, Metadata: c.Metadata, Caches: caches, OnlyKeptAreRecorded: onlyKept}, log)
		},
		"placement": func(log *slog.Logger) {
			placement.Run(ctx, placement.Config{
				Kube: c.Kube, Caches: caches, Reader: c.affinityReader(), Namespace: c.Namespace, ClusterNetwork: conf.ClusterNetwork,
			}, log)
		},
		"refusals": func(log *slog.Logger) { refusals.Run(ctx, c.Kube, log) },
		"subnets":  func(log *slog.Logger) { subnets.Run(ctx, c.Kinds, c.admissionRules(), c.metrics, caches, log) },
		"webhook":  func(log *slog.Logger) { admission.RenewCertificatePeriodically(ctx, c.Kube, c.Namespace, log) },
	} {
		if !isOff[name] {
			wg.Go(func() { runDuty(ctx, c.Log.With("duty", name), run) })
		}
	}
}

// runDuty runs a reconciler, which has to last until ctx ends.
func runDuty(ctx context.Context, log *slog.Logger, run func(*slog.Logger)) {
	run(log)
	reconcile.Abandon(ctx, log, errDutyEnded)
}
