package cni

import (
	"net/netip"
	"testing"
)

// Any keys of a former IPAM give a CNI error or a result that can be printed.
func FuzzFormerKeys(f *testing.F) {
	for _, seed := range []string{
		`{"ranges":[[{"subnet":"10.6.0.0/16","rangeStart":"10.6.0.2"}],[],[{}]],"routes":[null]}`,
		`{"ipRanges":[{"range":"10.6.0.1-10.06.0.9/16","exclude":["10.6.0.4","::/0",""]}],"gateway":"fe80::1%a"}`,
		`{"addresses":[{"address":"::ffff:10.6.0.2/112"},null],"dns":null}`,
		`{"rangeEnd":"::1","routes":[{"dst":"::ffff:10.0.0.0/104","table":0},{"dst":"0.0.0.0/0","gw":"::"}]}`,
		`{"routes":[{"dst":"::ffff:0.0.0.0/8"}]}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, ipam string) {
		section, err := new(networkConfig).loadFormerSection([]byte(`{"ipam":`+ipam+`}`), false)
		answer := &AddResult{Addresses: []Address{{Prefix: netip.MustParsePrefix("10.6.0.2/16")}}}
		if err == nil {
			err = section.applyTo(answer)
		}
		if err != nil {
			mustBeCNIError(t, err)
		} else if err := answer.validate(); err != nil {
			t.Error(err)
		}
	})
}
