package admission_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// spreadsheet are ranges as people copy them: each is refused in one sentence that shows the right
// form, or taken as it is meant.
func (s *server) spreadsheet(t *testing.T, _ *server) {
	s.spreadsheetOf(t, "SpiderIPPool")
	s.spreadsheetOf(t, "SpiderSubnet")
}

func (s *server) spreadsheetOf(t *testing.T, kind string) {
	for _, test := range []struct{ ips, want string }{
		{`"010.006.128.001-010.006.128.009"`, "want an address like 10.6.168.101"},
		{`10.66.128.0/28`, "want an address like"},
		{`"10.66.128.1 - 10.66.128.9"`, "without blanks"},
		{`10.66.128.1-9`, "a range like 10.6.168.101-10.6.168.110"},
		{`10.66.128.1..10.66.128.9`, "a range like"},
		{`10.66.128.1–10.66.128.9`, "a range like"},
		{`"10.66.128.1,10.66.128.9"`, "want an address like"},
		{`"10.66.128.1-10.66.128.9 "`, "without blanks"},
		{`"10.66.128.1-10.66.128.9-10.66.128.12"`, "a range like"},
		{`""`, "write an address like"},
		{`10.66.128.9-10.66.128.1`, "write the lower address first"},
		{`10.7.128.1`, "every address of ips must lie in subnet"},
		{`10.66.128.1, 10.66.128.1`, ""},
		{`10.66.128.1, 10.66.128.1-10.66.128.9`, ""},
		{`10.66.128.256`, "want an address like"},
		{`10.6`, "want text: put it in quotes"},
		{`null`, "write an address like 10.6.168.101, or leave the item out"},
	} {
		body := asJSON(t, fmt.Sprintf(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: %s, metadata: {name: spreadsheet}, spec: {subnet: 10.66.0.0/16, ips: [%s]}}`, kind, test.ips))
		client, _, plural := s.client(kind)
		err := client.Post().Resource(plural).Param("dryRun", metav1.DryRunAll).Body([]byte(body)).Do(t.Context()).Error()
		if test.want == "" {
			if err != nil {
				t.Errorf("%s %s is refused: %v", kind, test.ips, err)
			}
			continue
		}
		faults := regexp.MustCompile(`(Invalid value|Required value|Unsupported value|Too long)`).FindAllString(fmt.Sprint(err), -1)
		if !apierrors.IsInvalid(err) || len(faults) != 1 || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s %s: the user is told\n%v\nwant one fault with %q", kind, test.ips, err, test.want)
		}
	}
}
