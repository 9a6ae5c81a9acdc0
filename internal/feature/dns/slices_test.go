package dns

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

func TestPortsHaveTheServicesNamesAndThePodsNumbers(t *testing.T) {
	source := decode[corev1.Service](t, `spec: {ports: [{name: web, port: 80, targetPort: http, protocol: TCP}, {name: old, port: 81, targetPort: gone, protocol: TCP}]}`)
	resolved := decode[discoveryv1.EndpointSlice](t, `ports: [{name: web, port: 8080}]`).Ports
	for ports, want := range map[string]string{
		``: "web:8080",
		`{name: a, port: 1, targetPort: 2, protocol: TCP}`:       "a:2",
		`{name: a, port: 1, targetPort: http, protocol: TCP}`:    "a:8080",
		`{name: a, port: 1, targetPort: gone, protocol: TCP}`:    "",
		`{port: 80, targetPort: 80, protocol: TCP}`:              ":8080",
		`{port: 80, targetPort: 80, protocol: UDP}`:              ":80",
		`{name: web, port: 90, targetPort: 90, protocol: TCP}`:   "web:8080",
		`{name: web, port: 80, targetPort: 9090, protocol: TCP}`: "web:9090",
		`{name: more, port: 90, targetPort: 90, protocol: TCP}`:  "more:90",
	} {
		var got string
		for _, p := range translatePorts(decode[corev1.Service](t, "spec: {ports: ["+ports+"]}"), source, resolved) {
			got += fmt.Sprintf("%s:%d", *p.Name, *p.Port)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", ports, got, want)
		}
	}
}

func giveRecord(m *member, stored *v2beta1.SpiderEndpoint) {
	m.record = holder.NewEndpoint(stored)
	m.addresses = listAddresses(m.record, func(*holder.Evidence) bool { return true })
}

func publishNet1(t *testing.T, spec string) publication {
	service := decode[corev1.Service](t, "spec: {ipFamilies: [IPv4], "+spec+"}")
	return publication{request{source: "db", ifname: "net1"}, service, &corev1.Service{}}
}

func TestEndpointFollowsItsOwnServiceAndNotTheSource(t *testing.T) {
	// The source is dual-stack and has publishNotReadyAddresses. The pod has a hostname of its own.
	const endpoints = `endpoints: [{hostname: primary, zone: z, conditions: {ready: true, serving: false}, targetRef: {kind: Pod, name: db-0, uid: a}}]`
	members := listMembers([]*discoveryv1.EndpointSlice{
		decode[discoveryv1.EndpointSlice](t, "{metadata: {name: six}, addressType: IPv6, "+endpoints+"}"),
		decode[discoveryv1.EndpointSlice](t, "{metadata: {name: four}, addressType: IPv4, "+endpoints+"}"),
	})
	for i := range members {
		giveRecord(&members[i], recordOf(t, "db-0", "a", "Cluster", 10))
	}
	var built []discoveryv1.EndpointSlice
	wanted, _ := publishNet1(t, "trafficDistribution: PreferClose").buildSlices(members)
	for _, slice := range wanted {
		built = append(built, *slice)
	}
	if got := describeEndpoints(built); got != "primary=10.6.0.10!" || built[0].Endpoints[0].Hints.ForZones[0].Name != "z" {
		t.Errorf("got %q in %v", got, built)
	}
}

func TestPodWithoutRecordIsReportedOnceTheAgentHasHadTime(t *testing.T) {
	members := listMembers([]*discoveryv1.EndpointSlice{decode[discoveryv1.EndpointSlice](t,
		"endpoints: ["+sourceEndpoint("db-0", "a", true)+","+sourceEndpoint("web", "w", true)+"]")})
	giveRecord(&members[0], recordOf(t, "db-0", "a", "StatefulSet", 10))
	problems := publishNet1(t, "").findUnpublishedPods(members, true)
	if len(problems) != 1 || !strings.Contains(problems[0].message, "pod web") || !strings.Contains(problems[0].message, "ipam.endpoints=statefulset") {
		t.Fatalf("the problems are %v", problems)
	}
	var schedule eventSchedule
	start := time.Now()
	for _, step := range []struct {
		after  time.Duration
		events int
	}{{0, 0}, {20 * time.Second, 0}, {30 * time.Second, 1}, {time.Minute, 0}, {time.Hour, 1}} {
		if due, next := schedule.update(problems, start.Add(step.after)); len(due) != step.events || next <= 0 {
			t.Errorf("after %s, %d events are due, and the next in %s", step.after, len(due), next)
		}
	}
}
