package ipamkeys

import (
	"encoding/json"
	"net/netip"
	"testing"
)

// The agent chooses from Allowed, and the plugin calls Check. They differ only where ranges overlap.
func FuzzAllowedAddressesPassTheCheck(f *testing.F) {
	for _, seed := range []string{
		`{}`, `{"subnet":"10.6.0.0/24"}`, `{"subnet":"10.6.0.0/25"}`, `{"subnet":"10.6.0.0/16"}`, `{"subnet":"fd00::/64"}`, `{"subnet":"10.7.0.0/24"}`,
		`{"range":"10.6.0.5-10.6.0.90/24","exclude":["10.6.0.8/30"],"gateway":"10.6.0.20"}`,
		`{"addresses":[{"address":"10.6.0.9/24"}]}`, `{"rangeStart":"10.6.0.7","rangeEnd":"::1"}`,
		`{"ranges":[[{"subnet":"10.6.0.0/24","rangeEnd":"10.6.0.30","gateway":"10.6.0.2"},{"subnet":"10.6.0.0/24","rangeStart":"10.6.0.20"}]]}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var section Section
		_ = json.Unmarshal([]byte(text), &section) // Other texts count as an empty section.
		keys, _ := Decode(section, false, nil)
		ranges, err := keys.ParseRanges()
		if err != nil {
			return
		}
		subnet := netip.MustParsePrefix("10.6.0.0/24")
		for _, gateway := range []netip.Addr{{}, netip.MustParseAddr("10.6.0.9")} {
			allowed := ranges.Allowed(subnet, gateway)
			for addr := subnet.Addr(); subnet.Contains(addr); addr = addr.Next() {
				_, err := ranges.Check(netip.PrefixFrom(addr, 24), gateway, "lan")
				mustAgree := err != nil || len(ranges) < 2
				if mustAgree && allowed.Contains(addr) != (err == nil) {
					t.Fatalf("with the gateway %s, %s is allowed: %t, and its check says: %v", gateway, addr, allowed.Contains(addr), err)
				}
			}
		}
	})
}
