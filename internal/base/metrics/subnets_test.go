package metrics

import "testing"

func TestOnlyTheLeaderShowsSubnetsAndOnlyThoseThatExist(t *testing.T) {
	const without = electedHelp + "holdfast_elected 1\n" + fenced + unwanted
	m := NewCluster(false)
	m.SetSubnetCounts("early", SubnetCounts{Free: 1})
	m.SetSubnetShortage("early", 1)
	shows(t, m, electedHelp+"holdfast_elected 0\n"+fenced+unwanted)
	m.StartLeading()
	m.SetSubnetCounts("a", SubnetCounts{Allocated: 1, Free: 2, Reserved: 3, AutomaticPools: 4, ManualPools: 5})
	m.SetSubnetShortage("b", 6)
	shows(t, m, without+`# HELP holdfast_subnet_addresses Addresses of a SpiderSubnet by state: allocated (to pools), free, reserved. The controller has them.
# TYPE holdfast_subnet_addresses gauge
holdfast_subnet_addresses{state="allocated",subnet="a"} 1
holdfast_subnet_addresses{state="free",subnet="a"} 2
holdfast_subnet_addresses{state="reserved",subnet="a"} 3
# HELP holdfast_subnet_missing_addresses Addresses that automatic pools need, and that their SpiderSubnet cannot give. The controller has them.
# TYPE holdfast_subnet_missing_addresses gauge
holdfast_subnet_missing_addresses{subnet="a"} 0
holdfast_subnet_missing_addresses{subnet="b"} 6
# HELP holdfast_subnet_pools Pools of a SpiderSubnet by kind: automatic (of an application), manual. The controller has them.
# TYPE holdfast_subnet_pools gauge
holdfast_subnet_pools{kind="automatic",subnet="a"} 4
holdfast_subnet_pools{kind="manual",subnet="a"} 5
`)
	m.ForgetSubnet("a")
	m.SetSubnetShortage("b", 0)
	shows(t, m, without)
	m.SetSubnetCounts("a", SubnetCounts{})
	m.SetSubnetShortage("a", 1)
	m.StopLeading()
	shows(t, m, electedHelp+"holdfast_elected 0\n"+fenced+unwanted)
}
