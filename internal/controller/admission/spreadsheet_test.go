package admission_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/net"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// typedObject has the fields that pools, subnets and reservations share.
type typedObject struct {
	Metadata metav1.ObjectMeta
	Spec     v2beta1.IPPoolSpec
}

// applyTyped applies a spec on the server's side, without force. It returns the stored object and the warnings about its form.
func (s *server) applyTyped(t *testing.T, kind, spec string, dryRun bool) (stored typedObject, warnings []string, err error) {
	body := asJSON(t, fmt.Sprintf(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: %s, metadata: {name: typed}, spec: {%s}}`, kind, spec))
	client, _, plural := s.client(kind)
	request := client.Patch(types.ApplyPatchType).Resource(plural).Name("typed").Param("fieldManager", "test").Body([]byte(body))
	if dryRun {
		request.Param("dryRun", metav1.DryRunAll)
	}
	result := request.Do(t.Context())
	for _, w := range slices.DeleteFunc(result.Warnings(), func(w net.WarningHeader) bool { return !strings.Contains(w.Text, "is stored as") }) {
		warnings = append(warnings, w.Text)
	}
	if raw, _ := result.Raw(); result.Error() == nil {
		return stored, warnings, json.Unmarshal(raw, &stored)
	}
	return stored, nil, result.Error()
}

// spreadsheet has addresses as people copy them. Each is taken as it is meant, or refused in one sentence.
func (s *server) spreadsheet(t *testing.T, _ *server) {
	const v4 = "subnet: 10.66.0.0/16, "
	for _, test := range []struct{ spec, stored, refusal string }{
		{spec: v4 + `ips: ["10.66.128.1 - 10.66.128.9 "]`, stored: "10.66.128.1-10.66.128.9"},
		{spec: v4 + `ips: [10.66.128.1-20]`, stored: "10.66.128.1-10.66.128.20"},
		{spec: v4 + `ips: [10.66.128.0/28]`, stored: "10.66.128.0-10.66.128.15"},
		{spec: v4 + `ips: [10.66.128.7/32]`, stored: "10.66.128.7"},
		{spec: v4 + `ips: ["10.66.128.1, 10.66.128.9"]`, stored: "[10.66.128.1, 10.66.128.9]"},
		{spec: v4 + `ips: [10.66.0.0/16], gateway: 10.66.0.1, routes: [{dst: 10.7.0.0/16, gw: 10.66.0.9}]`, stored: "[10.66.0.2-10.66.0.8, 10.66.0.10-10.66.255.254]"},
		{spec: v4 + `ips: [10.66.0.1-10.66.0.99], excludeIPs: [10.66.0.0/30]`, stored: "10.66.0.0-10.66.0.3"},
		{spec: v4 + `gateway: 10.66.0.1/16`, stored: "10.66.0.1"},
		{spec: v4 + `routes: [{dst: 10.7.0.0/255.255.255.0}]`, stored: "10.7.0.0/24"},
		{spec: v4 + `routes: [{dst: 10.7.0.0/24, gw: " 10.66.0.2"}]`, stored: "10.66.0.2"},
		{spec: `subnet: 10.66.0.0/255.255.0.0`, stored: "10.66.0.0/16"},
		{spec: `subnet: "FD66:0:0::/64"`, stored: "fd66::/64"},
		{spec: `subnet: "fd66::/64", ips: ["FD66::10 - 2F"]`, stored: "fd66::10-fd66::2f"},
		{spec: `subnet: "fd66::/64", ips: ["fd66::/64"], gateway: "FD66::1"`, stored: "fd66::2-fd66::ffff:ffff:ffff:ffff"},
		{spec: `subnet: "fd66::/64", ips: ["FD66:0::10-FD66::20"], gateway: "FD66::1"`},
		{spec: v4 + `ips: [10.66.128.1, 10.66.128.1-10.66.128.9]`},

		{spec: v4 + `ips: ["010.066.128.001-010.066.128.009"]`, refusal: "leading zeros"},
		{spec: v4 + `ips: [10.66.128.1-09]`, refusal: "leading zeros"},
		{spec: v4 + `gateway: 10.66.0.01`, refusal: "leading zeros"},
		{spec: v4 + `ips: [10.66.128.1–10.66.128.9]`, refusal: "en dash"},
		{spec: v4 + `ips: [“10.66.128.1”]`, refusal: "typographic quotes"},
		{spec: v4 + `ips: ["10.66.128.1\u200b"]`, refusal: "U+200B"},
		{spec: v4 + `ips: [10.66.128.5/24]`, refusal: "write 10.66.128.5 or 10.66.128.0/24"},
		{spec: v4 + `ips: [10.66.128.1-10.66.128.9/16]`, refusal: "a range has no prefix length"},
		{spec: v4 + `ips: ["::ffff:10.66.128.1"]`, refusal: "write 10.66.128.1 for IPv4"},
		{spec: v4 + `gateway: 10.66.0.1/24`, refusal: "not that of subnet 10.66.0.0/16"},
		{spec: `subnet: 10.66.1.0/16`, refusal: "write 10.66.0.0/16 if you mean that network"},
		{spec: `subnet: 10.66.0.0/255.0.255.0`, refusal: "is no netmask"},
		{spec: v4 + `ips: [10.66.0.1-20], gateway: 10.66.0.1`, refusal: "gateway is among ips"},
		{spec: v4 + `ips: [10.66.128.1..10.66.128.9]`, refusal: "a range like"},
		{spec: v4 + `ips: ["10.66.128.1 10.66.128.9"]`, refusal: "a range like"},
		{spec: v4 + `ips: [10.66.128.1-10.66.128.9-10.66.128.12]`, refusal: "a range like"},
		{spec: v4 + `ips: [10.66.128.1-256]`, refusal: "a range like"},
		{spec: v4 + `ips: [10.66.128.9-1]`, refusal: "write the lower address first"},
		{spec: v4 + `ips: [10.7.128.0/24]`, refusal: "every address of ips must lie in subnet"},
		{spec: v4 + `ips: [""]`, refusal: "want an address like"},
		{spec: v4 + `ips: [10.6]`, refusal: "spec.ips[0] in body must be of type string"},
		{spec: v4 + `ips: [null]`, refusal: "spec.ips[0] in body must be of type string"},
	} {
		for _, kind := range []string{"SpiderIPPool", "SpiderSubnet"} {
			if test.refusal != "" {
				client, _, plural := s.client(kind)
				body := asJSON(t, fmt.Sprintf(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: %s, metadata: {name: typed}, spec: {%s}}`, kind, test.spec))
				err := client.Post().Resource(plural).Param("dryRun", metav1.DryRunAll).Body([]byte(body)).Do(t.Context()).Error()
				faults := regexp.MustCompile(`(Invalid value|Required value|Unsupported value|Too long)`).FindAllString(fmt.Sprint(err), -1)
				isWrongType := strings.Contains(test.refusal, "must be of type") // The schema reports that in several lines.
				if !apierrors.IsInvalid(err) || len(faults) != 1 && !isWrongType || !strings.Contains(err.Error(), test.refusal) {
					t.Errorf("%s %s: the user is told\n%v\nwant one fault with %q", kind, test.spec, err, test.refusal)
				}
				continue
			}
			got, warnings, err := s.applyTyped(t, kind, test.spec, true)
			isShown := len(warnings) == 1 && strings.Contains(warnings[0], " is stored as "+test.stored+": ")
			isStored := strings.Contains(fmt.Sprint(got.Spec), strings.Trim(strings.ReplaceAll(test.stored, ",", ""), "[]"))
			if err != nil || !isStored || test.stored != "" && !isShown || test.stored == "" && len(warnings) > 0 {
				t.Errorf("%s %s: stored %v with the warnings %q and the error %v, want %q", kind, test.spec, got.Spec, warnings, err, test.stored)
			}
		}
	}
}

func (s *server) typedAgain(t *testing.T, _ *server) {
	const kind, spec = "SpiderReservedIP", `ips: [10.67.0.0/30, 10.67.0.8 - 9]`
	first, _, err := s.applyTyped(t, kind, spec, false)
	if want := (v2beta1.Ranges{"10.67.0.0-10.67.0.3", "10.67.0.8-10.67.0.9"}); err != nil || !slices.Equal(first.Spec.IPs, want) {
		t.Fatalf("stored %v with the error %v, want %v", first.Spec.IPs, err, want)
	}
	reservations := s.kinds.ReservedIPs()
	again, warnings, err := s.applyTyped(t, kind, spec, false)
	if err != nil || again.Metadata.Generation != first.Metadata.Generation || len(warnings) != 2 {
		t.Errorf("applied again on the server, it has generation %d, the warnings %q and the error %v", again.Metadata.Generation, warnings, err)
	}
	s.failing.Store(true)
	if _, _, err := s.applyTyped(t, kind, spec, false); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "without blanks and prefix length") {
		t.Errorf("without the webhook, the error is %v, want the schema's refusal", err)
	}
	s.failing.Store(false)
	patched, err := reservations.Patch(t.Context(), "typed", types.MergePatchType, []byte(asJSON(t, "{spec: {"+spec+"}}")), metav1.PatchOptions{})
	if err != nil || patched.Generation != first.Metadata.Generation {
		t.Errorf("patched as by kubectl and Helm, it has generation %d and the error %v", patched.Generation, err)
	}
	if err := reservations.Delete(t.Context(), "typed", metav1.DeleteOptions{}); err != nil {
		t.Error(err)
	}
}
