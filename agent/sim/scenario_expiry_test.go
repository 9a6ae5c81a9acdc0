package sim

import (
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// A watch that expires skips states, so the controller's last copy of an endpoint may lack an address.
func TestScenarioOfExpiredWatches(t *testing.T) {
	after := func(lose func(*sim, *v2beta1.SpiderEndpoint)) simScenario {
		return simScenario{plays: simFeatures{exports: true}, script: func(h *sim) {
			p := h.createWeb(inNet(true))
			h.bind(p, h.nodeNamed("a"))
			h.lookAfter(p)
			h.drain()
			h.heldWatch = "spiderendpoints"
			h.lookAfter(p)
			h.drain()
			h.report(p)
			lose(h, memapi.Get[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", p.endpoint()))
			h.untold[p.identity()] = p.uid
			h.endpointsExpire.Store(true)
			h.heldWatch = ""
			h.pause(20 * time.Second)
			h.expect(!h.endpointsExpire.Load() && len(h.pinsOf(simNamespace, p.name)) == 2, "both addresses outlast the expired watch")
		}}
	}
	playScenarios(t, map[string]simScenario{
		"DeletedEndpointIsNotWrittenWithoutAnAddress": after(func(h *sim, e *v2beta1.SpiderEndpoint) {
			h.api.Remove("spiderendpoints", e.Namespace+"/"+e.Name)
		}),
		"ErasedStatusIsNotWrittenWithoutAnAddress": after((*sim).replaceWithExport),
	})
}
