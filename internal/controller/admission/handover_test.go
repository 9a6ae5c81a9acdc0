package admission_test

import "testing"

// handover splits a pool in use, merges the parts, and renames the result.
func (s *server) handover(t *testing.T, _ *server) {
	const takes, overlaps = "takes over addresses in use from pool ", `also in pool "whole"`
	spec := func(ips, more string) string {
		return `{subnet: 10.85.0.0/24, ips: [` + ips + `], namespaceName: [default]` + more + `}`
	}
	s.taken(t, "SpiderIPPool", "whole", spec("10.85.0.1-10.85.0.12", ""))
	s.lease(t, "10.85.0.0", 1<<9)
	s.endpoint(t, "handed", s.node.Name, "whole", "10.85.0.9")

	s.refuses(t, "SpiderIPPool", "whole", spec("10.85.0.1-10.85.0.6", ""), "apply the pool that is to have them first")
	s.refuses(t, "SpiderIPPool", "part", spec("10.85.0.2-10.85.0.3", ""), overlaps)
	s.refuses(t, "SpiderIPPool", "part", spec("10.85.0.7-10.85.0.20", ""), overlaps)
	s.refuses(t, "SpiderIPPool", "part", spec("10.85.0.7-10.85.0.12", ", default: true"), overlaps)
	s.refuses(t, "SpiderIPPool", "part", `{subnet: 10.85.0.0/24, ips: [10.85.0.7-10.85.0.12]}`, overlaps)

	s.warns(t, "SpiderIPPool", "part", spec("10.85.0.7-10.85.0.12", ""), takes+"whole: 10.85.0.9 (pod default/handed)")
	s.warns(t, "SpiderIPPool", "whole", spec("10.85.0.1-10.85.0.6", ""))
	s.warns(t, "SpiderIPPool", "whole", spec("10.85.0.1-10.85.0.12", ""), takes+"part")
	s.warns(t, "SpiderIPPool", "part", spec("", ""), "spec.ips is empty")
	s.warns(t, "SpiderIPPool", "renamed", spec("10.85.0.1-10.85.0.20", ""), takes+"whole")
}
