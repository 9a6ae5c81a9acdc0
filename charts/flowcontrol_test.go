package charts_test

import (
	"testing"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
)

func flowClaims(t *testing.T, c *chart) {
	const schema, level = "FlowSchema/holdfast", "PriorityLevelConfiguration/holdfast"
	claim(t, "it has a switch", func(t *testing.T) {
		absent(t, mentions(t, "flowcontrol"), c.render(t, "flowControl.enabled=false"), c.render(t))
	})
	claim(t, "its share and its accounts can be set", func(t *testing.T) {
		r := c.render(t, noMultus, "flowControl.shares=100", "flowControl.otherAccounts={network/multus}")
		equal(t, "shares", get[flowcontrolv1.PriorityLevelConfiguration](t, r, level).Spec.Limited.NominalConcurrencyShares, new(int32(100)))
		var accounts []string
		for _, subject := range get[flowcontrolv1.FlowSchema](t, r, schema).Spec.Rules[0].Subjects {
			accounts = append(accounts, subject.ServiceAccount.Namespace+"/"+subject.ServiceAccount.Name)
		}
		equal(t, "accounts", accounts, []string{"kube-system/holdfast", "network/multus"})
	})
}
