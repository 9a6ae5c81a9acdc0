package reader

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
)

func TestRefusalAboutAStoredSubnetCountsUnlessTheFilesChangeIt(t *testing.T) {
	const text = `{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, metadata: {name: lan}, spec: {subnet: 10.6.0.0/16}}
---
{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderIPPool, metadata: {name: office}, spec: {subnet: 10.6.0.0/16}}`
	for message, counts := range map[string]bool{
		`not among the addresses of SpiderSubnet "lan" (none)`:           false,
		`not among the addresses of SpiderSubnet "other" (none)`:         true,
		`pool "office" has 10.6.0.9, which the SpiderSubnet would lack`:  false,
		`pool "another" has 10.6.0.9, which the SpiderSubnet would lack`: true,
	} {
		files, err := manifest.Read(t.Context(), manifest.Sources{Names: []string{"-"}, Stdin: strings.NewReader(text)}, "shop")
		if err != nil {
			t.Fatal(err)
		}
		if recordRefusal(files, files.Objects[0], &metav1.Status{Message: message}); (len(files.Faults()) > 0) != counts {
			t.Errorf("%s: the faults are %q", message, files.Faults())
		}
	}
}
