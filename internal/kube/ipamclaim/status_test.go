package ipamclaim

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestStatusGetsTheAddressesThatItLacksAndLosesNone(t *testing.T) {
	has := []netip.Prefix{netip.MustParsePrefix("10.6.0.5/24"), netip.MustParsePrefix("fd06::5/64")}
	for was, want := range map[string]string{
		"":            "[10.6.0.5/24 fd06::5/64] pod SuccessfulAllocation",
		"10.6.0.5":    "[10.6.0.5 fd06::5/64] pod SuccessfulAllocation",
		"FD06:0::5/9": "[FD06:0::5/9 10.6.0.5/24] pod SuccessfulAllocation",
		"fd06::6/64":  "[fd06::6/64]  IPAddressConflict",
	} {
		s := Status{IPs: strings.Fields(was)}.WithAssignedAddresses("pod", has)
		if got := fmt.Sprintf("%s %s %s", s.IPs, s.OwnerPod.Name, s.Conditions[0].Reason); got != want {
			t.Errorf("%q becomes %q, want %q", was, got, want)
		}
	}
}

func TestRefusalHasTheReasonsOfOVNKubernetes(t *testing.T) {
	for want, err := range map[string]error{
		"SubnetExhausted": &lessee.ExhaustedError{}, "IPAddressConflict": &lessee.TakenError{}, "InternalError": errors.New("other"),
	} {
		s := Status{}.WithAllocationFailure("pod", fmt.Errorf("%w: remedy", err))
		if c := s.Conditions[0]; c.Reason != want || c.Status != "False" || s.IPs == nil {
			t.Errorf("%v: %+v, want %s and an empty list", err, s, want)
		}
	}
}
