package charts_test

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestEndpointSlicesAreOnByDefaultAndOneValueRemovesTheirRights(t *testing.T) {
	t.Parallel()
	c := openChart(t)
	on, off := c.render(t), c.render(t, "spiderpoolController.endpointSlices.enabled=false")
	absent(t, mentions(t, "discovery.k8s.io"), off, on)
	enabled := func(r release) bool {
		return slices.Contains(r.container(t, controller, "controller").Env, corev1.EnvVar{Name: "HOLDFAST_ENDPOINT_SLICES", Value: "true"})
	}
	got := []bool{enabled(on), enabled(c.render(t, "spiderpoolController=null")), enabled(off)}
	equal(t, "enabled by default, without values, and when turned off", got, []bool{true, true, false})
}
