package multus_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
)

// A plugin that has a copy of the main plugin's configuration is shown with that plugin's type in brackets.
func TestEachNetworkHasAPluginThatChecksItsLink(t *testing.T) {
	for spec, want := range map[string]string{
		`cniType: macvlan, macvlan: {master: [a]}`:                                           "macvlan",
		`cniType: ipvlan, ipvlan: {master: [a]}`:                                             "ipvlan",
		`cniType: ipvlan, ipvlan: {master: [a], vlanID: 7}`:                                  "ifacer(ipvlan) ipvlan",
		`cniType: vlan, vlan: {master: [a], vlanID: 7}`:                                      "ifacer(vlan) vlan",
		`cniType: vlan, vlan: {master: [a], vlanID: 7}, singlePlugin: true`:                  "",
		`cniType: bridge, bridge: {name: a}`:                                                 "ifacer(bridge) bridge holdfast-quiet(bridge)",
		`disableIPAM: true, cniType: bridge, bridge: {name: a}`:                              "ifacer(bridge) bridge ifacer(bridge)",
		`disableIPAM: true, cniType: ovs, ovs: {bridge: a}`:                                  "ovs ifacer(ovs)",
		`disableIPAM: true, cniType: macvlan, macvlan: {master: [a], vlanID: 7}`:             "ifacer(macvlan) macvlan",
		`disableIPAM: true, cniType: macvlan, macvlan: {master: [a]}`:                        "macvlan ifacer(macvlan)",
		`disableIPAM: true, cniType: vlan, vlan: {master: [a], vlanID: 7}`:                   "ifacer(vlan) vlan",
		`disableIPAM: true, cniType: vlan, vlan: {master: [a], vlanMode: auto}`:              "vlan ifacer(vlan)",
		`disableIPAM: true, cniType: vlan, vlan: {master: [a, b], bond: {name: c, mode: 1}}`: "ifacer(vlan) vlan",
		`disableIPAM: true, cniType: ipoib, ipoib: {master: a}`:                              "ipoib ifacer(ipoib)",
		`disableIPAM: true, cniType: sriov, sriov: {resourceName: a/b}`:                      "sriov ifacer(sriov)",
		`disableIPAM: true, cniType: ib-sriov, ibsriov: {resourceName: a/b}`:                 "ib-sriov ifacer(ib-sriov)",
		`disableIPAM: true, cniType: bridge, bridge: {name: a}, singlePlugin: true`:          "",
	} {
		rendered, err := multus.Render(multusConfig(t, "x", "{enableCoordinator: false, "+spec+"}"))
		if err != nil {
			t.Fatalf("%s: %v", spec, err)
		}
		var list struct {
			Plugins []struct {
				Type       string
				MainPlugin *struct{ Type string }
			}
		}
		if err := json.Unmarshal([]byte(rendered.Config), &list); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, p := range list.Plugins {
			if p.MainPlugin != nil {
				p.Type += "(" + p.MainPlugin.Type + ")"
			}
			got = append(got, p.Type)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has the plugins %q, want %s", spec, got, want)
		}
	}
}
