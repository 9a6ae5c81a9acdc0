package v2beta1

import "net/netip"

// Addresses returns the addresses of the endpoint, each with the name of the pool that it was
// assigned from.
func (e *SpiderEndpoint) Addresses() map[netip.Addr]string {
	pools := map[netip.Addr]string{}
	for _, i := range e.Status.Current.IPs {
		for text, pool := range map[string]string{i.IPv4: i.IPv4Pool, i.IPv6: i.IPv6Pool} {
			if p, err := netip.ParsePrefix(text); err == nil {
				pools[p.Addr()] = pool
			}
		}
	}
	return pools
}
