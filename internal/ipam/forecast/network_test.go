package forecast

import (
	"slices"
	"testing"
)

func TestNetworkTellsItsPools(t *testing.T) {
	for name, test := range map[string]struct {
		text string
		want Network
	}{
		"a list": {
			`{"plugins":[{"type":"macvlan","ipam":{"type":"spiderpool","default_ipv4_ippool":["a"]}},{"type":"coordinator"}]}`,
			Network{IPAM: "spiderpool", IPv4: []string{"a"}},
		},
		"one plugin":         {`{"type":"bridge","ipam":{"type":"host-local"}}`, Network{IPAM: "host-local"}},
		"no addresses":       {`{"plugins":[{"type":"macvlan"}]}`, Network{IPAM: "none"}},
		"a file on the node": {"", Network{}},
	} {
		got, err := ParseNetwork("", test.text)
		if err != nil || got.IPAM != test.want.IPAM || !slices.Equal(got.IPv4, test.want.IPv4) {
			t.Errorf("%s: %+v, %v, want %+v", name, got, err, test.want)
		}
	}
	if _, err := ParseNetwork("kube-system/x", "{"); err == nil {
		t.Error("half a configuration was understood")
	}
}
