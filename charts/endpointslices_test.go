package charts_test

import (
	"testing"
)

func TestEndpointSlicesAreOnByDefaultAndOneValueRemovesTheirRights(t *testing.T) {
	t.Parallel()
	c := openChart(t)
	on, off := c.render(t), c.render(t, "spiderpoolController.endpointSlices.enabled=false")
	absent(t, mentions(t, "discovery.k8s.io"), off, on)
	hasFlag(t, on.container(t, controller, "controller"), "--endpoint-slices", "true")
	hasFlag(t, off.container(t, controller, "controller"), "--endpoint-slices", "false")
}
