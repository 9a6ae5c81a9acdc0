//go:build e2e

//scenario:covers internal/ipam/selection/routes.go
//scenario:takes 20s

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// The underlay's router is fe80::1, and also advertises itself under that address.
func TestPodAnswersThroughALinkLocalRouter(t *testing.T) {
	s := begin(t, "link-local")
	pool := s.poolIn("six", advertisedPrefix, "fe80::1", "fd00:6:ffff::30-fd00:6:ffff::37")
	s.network("lan", `macvlan: {master: [ens192], ippools: {ipv6: [`+pool+`]}}, coordinator: {policyRoutes: [{dst: "fd00:98::/64", gw: "fe80::8"}]}`)
	s.statefulSet("db", 1, template("db", pool, defaultNetwork, attached([]string{"lan"}, forInterface{Interface: "net1", IPv6: []string{pool}}),
		annotated("ipam.spidernet.io/routes", `[{"dst": "fd00:97::/64", "gw": "fe80::7"}]`)))
	db := s.ready("db", 1)[0]
	own := s.interfaces(&db)["net1 IPv6"].Addr()
	for to, router := range map[string]string{"fd00:99::2": "fe80::1", "fd00:98::2": "fe80::8", "fd00:97::2": "fe80::7"} {
		if route := s.inPod(&db, "ip", "-6", "route", "get", to, "from", own.String()); !strings.Contains(route, "via "+router+" dev net1") {
			t.Errorf("the route to %s is %s, want it through %s", to, route, router)
		}
	}
	client := netip.MustParsePrefix("fd00:99::2/128")
	s.router.Up(t, "lo", client)
	s.await(grace, "a client behind the router gets an answer", func(context.Context) error {
		if printed := s.inPod(&db, "sh", "-c", fmt.Sprintf("ping -c 1 -W 1 %s 2>&1 || true", client.Addr())); !strings.Contains(printed, " 0% packet loss") {
			return fmt.Errorf("ping says %s", printed)
		}
		return nil
	})
}
