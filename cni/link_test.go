package cni

import "testing"

func TestLinkIsTheMasterOrTheBridgeWithItsVLAN(t *testing.T) {
	for fields, want := range map[string]string{
		`"type":"macvlan","master":"ens192"`:              "ens192",
		`"type":"macvlan","master":"ens192.120"`:          "ens192.120",
		`"type":"vlan","master":"ens192","vlanId":120`:    "ens192.120",
		`"type":"bridge","bridge":"br0"`:                  "br0",
		`"type":"bridge","bridge":"br0","vlan":0`:         "br0",
		`"type":"ovs","bridge":"br1","vlan":7`:            "br1.7",
		`"type":"macvlan"`:                                "",
		`"type":"sriov","vlan":7`:                         "",
		`"type":"other","master":"","vlan":7`:             "",
		`"type":"other","master":["a"],"bridge":"br0"`:    "br0",
		`"type":"other","bridge":{"name":"br0"}`:          "",
		`"type":"other","master":"ens192","vlan":"trunk"`: "ens192",
	} {
		conf, err := parseConfig([]byte(`{"cniVersion":"1.0.0","name":"lan","ipam":{"type":"spiderpool"},` + fields + `}`))
		if err != nil {
			t.Errorf("%s: %v", fields, err)
		} else if got := conf.parentNameWithVLAN(); got != want {
			t.Errorf("%s: the link is %q, want %q", fields, got, want)
		}
	}
}
