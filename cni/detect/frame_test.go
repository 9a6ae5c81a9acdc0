package detect

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

func stranger() net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 0, 2} }

// frames returns the frames that the protocol of the address sends, by name.
func frames(t testing.TB, from net.HardwareAddr, addr, gateway netip.Addr) map[string]ethernetFrame {
	t.Helper()
	p, err := protocolOf(addr)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]ethernetFrame{}
	for name, made := range map[string]func() (ethernetFrame, error){
		"probe":        func() (ethernetFrame, error) { return p.probe(from, addr) },
		"request":      func() (ethernetFrame, error) { return p.request(from, addr, gateway) },
		"announcement": func() (ethernetFrame, error) { return p.announcement(from, addr) },
	} {
		if all[name], err = made(); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func TestFramesOfOthersAreTakenForWhatTheyAre(t *testing.T) {
	for _, c := range []struct{ addr, gateway string }{{"10.0.0.1", "10.0.0.254"}, {"fd00::1", "fd00::fe"}} {
		addr, gateway := netip.MustParseAddr(c.addr), netip.MustParseAddr(c.gateway)
		p, err := protocolOf(addr)
		if err != nil {
			t.Fatal(err)
		}
		theirs := frames(t, stranger(), addr, gateway)
		for _, w := range []struct {
			what   string
			frame  ethernetFrame
			claims bool
		}{
			{"an announcement", theirs["announcement"], true},
			{"a probe, as from a switch that tracks devices", theirs["probe"], false},
			{"a frame that is cut off", ethernetFrame{payload: theirs["announcement"].payload[:20]}, false},
			{"nothing", ethernetFrame{}, false},
		} {
			got, claims := p.claimIn(w.frame.payload, stranger())
			if claims != w.claims || claims && got != (claim{addr, [macLen]byte(stranger())}) {
				t.Errorf("%s for %s claims %v: %t", w.what, addr, got, claims)
			}
		}
	}
}

func TestDecoysAreFarFromTheAddressAndCanBeHosts(t *testing.T) {
	for prefix, want := range map[string]string{
		"10.6.0.9/24":  "[10.6.0.137 10.6.0.73 10.6.0.201]",
		"10.6.0.64/24": "[10.6.0.192 10.6.0.128]",
		"10.6.0.63/24": "[10.6.0.191 10.6.0.127]",
		"10.6.0.9/23":  "[10.6.1.9 10.6.0.137 10.6.1.137]",
		"10.6.0.9/32":  "[10.6.0.13 10.6.0.11]",
		"fd00::9/64":   "[fd00::8000:0:0:9 fd00::4000:0:0:9 fd00::c000:0:0:9]",
	} {
		if got := fmt.Sprint(decoysFor(netip.MustParsePrefix(prefix))); got != want {
			t.Errorf("the decoys for %s are %s, want %s", prefix, got, want)
		}
	}
}

// A lower hop limit means that a router has forwarded the message. A router
// would forward messages of other links too.
func TestAdvertisementFromAnotherLinkIsNotBelieved(t *testing.T) {
	addr := netip.MustParseAddr("fd00::1")
	f := frames(t, stranger(), addr, addr)["announcement"]
	f.payload[7]-- // hop limit
	if got, claims := (ndpProtocol{}).claimIn(f.payload, stranger()); claims {
		t.Errorf("%v is claimed from afar", got)
	}
}

// FuzzFrames: no frame makes the plugin panic, and each claim names an address.
func FuzzFrames(f *testing.F) {
	addrs := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
	for _, addr := range addrs {
		for _, sent := range frames(f, stranger(), addr, addr) {
			f.Add(sent.payload)
		}
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		for _, addr := range addrs {
			p, err := protocolOf(addr)
			if err != nil {
				t.Fatal(err)
			}
			if got, claims := p.claimIn(payload, stranger()); claims && !got.addr.IsValid() {
				t.Errorf("the claim %v has no address", got)
			}
		}
	})
}
