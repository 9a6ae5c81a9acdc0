package main

import (
	"net/netip"
	"os"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// hostPort is the network configuration's part for a pod with a host port.
const hostPort = `,"capabilities":{"portMappings":true},"runtimeConfig":{"portMappings":[` +
	`{"hostPort":30777,"containerPort":8080,"protocol":"tcp"},{"hostPort":30777,"containerPort":8080,"protocol":"udp"}]}`

// A node may have the reference plugin portmap or not.
func TestHostPortOfAnUnderlayPodLeadsToThePod(t *testing.T) {
	t.Parallel()
	if err := buildReferencePlugins(); err != nil {
		t.Fatal(err)
	}
	lan := nettest.NewSwitch(t)
	node := newMachine(t, lan, services, nets{lan4}.at(11)...)
	client, _ := lan.Host(t, nets{lan4}.at(50)...)
	p := node.pod(t, "e1")
	p.underlay(t, nets{lan4}, 101)
	serve(t, p.Namespace, nets{lan4}.at(101)...)
	forwarded := netip.AddrPortFrom(at(lan4, 11).Addr(), 30777)

	mustSucceed(t, p.run(t, "ADD", "eth0", hostPort, "CNI_PATH="+bin)) // a node without the plugin
	if answer, err := client.Ask(t, "tcp", netip.Addr{}, forwarded); err == nil {
		t.Errorf("%s answers without the plugin portmap: %s", forwarded, answer)
	}
	run := func(verb string) outcome { // portmap runs iptables
		return p.run(t, verb, "eth0", hostPort, "CNI_PATH="+bin+":"+referencePlugins(), "PATH="+os.Getenv("PATH"))
	}
	for range 2 { // a runtime may repeat an ADD
		mustSucceed(t, run("ADD"))
	}
	reaches(t, "client to the host port", client, netip.Addr{}, forwarded, netip.Addr{})
	reaches(t, "client to the pod itself", client, netip.Addr{}, on(at(lan4, 101).Addr()), at(lan4, 50).Addr())
	mustSucceed(t, run("CHECK"))
	mustSucceed(t, run("DEL"))
	if answer, err := client.Ask(t, "tcp", netip.Addr{}, forwarded); err == nil {
		t.Errorf("%s answers after the pod's end: %s", forwarded, answer)
	}
}
