package ipamclaim

import "testing"

func TestGeneratedNameIsThatOfTheIPAMExtensions(t *testing.T) {
	for network, want := range map[string]string{
		"lan": "db.prod.lan", "LAN1": "db.prod.lan1", "Back_End": "db.prod.back.end", "a__b": "db.prod.a.b", "-a-_b--c_": "db.prod.a.b--c",
	} {
		if got := GeneratedName("db.prod", network); got != want {
			t.Errorf("network %s has the IPAMClaim %s, want %s", network, got, want)
		}
	}
}
