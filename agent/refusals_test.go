package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestOnlyFaultsOfTheNodeCountAsErrors(t *testing.T) {
	lan := []*v2beta1.SpiderIPPool{{Name: "lan"}}
	for _, test := range []struct {
		path    string
		request any
		err     error
		want    string
	}{
		{cni.PathAdd, &cni.AddRequest{}, withPools(errors.New("no space left on device"), lan), "lan error"},
		{cni.PathAdd, &cni.AddRequest{}, withPools(&lessee.ExhaustedError{Pools: []string{"v6"}}, lan), "v6 exhausted"},
		{cni.PathAdd, &cni.AddRequest{}, withPools(&lessee.TakenError{}, lan), "lan request"},
		{cni.PathAdd, &cni.AddRequest{}, agentapi.InvalidConfigError(errors.New("no such pool")), " request"},
		{cni.PathAdd, &cni.AddRequest{}, fmt.Errorf("the IPAMClaim is %w", agentapi.ErrRetrySoon), " request"},
		{cni.PathCoordination, &cni.CoordinationRequest{}, fmt.Errorf("the CIDRs are %w", agentapi.ErrRetrySoon), " error"},
		{cni.PathDel, &cni.DelRequest{}, errors.New("no space left on device"), ""},
	} {
		registry := prometheus.NewRegistry()
		a := &Agent{metrics: metrics.NewNode(registry)}
		a.observeRefusal(test.path, test.request, test.err)
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var labels []string
		for _, family := range families {
			if family.GetName() == "holdfast_refused_pods" {
				for _, label := range family.GetMetric()[0].GetLabel() {
					if label.GetName() != "pod_namespace" {
						labels = append(labels, label.GetValue())
					}
				}
			}
		}
		if got := strings.Join(labels, " "); got != test.want {
			t.Errorf("%s, %T: pool and reason are %q, want %q", test.path, test.err, got, test.want)
		}
	}
}
