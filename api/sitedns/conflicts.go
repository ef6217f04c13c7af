package sitedns

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/api/networks"
)

// CheckConflicts returns an error if normalized settings forward to cluster DNS itself, or define names that it
// answers from the Services. clusterDomain is empty on a peer, because only the nodes know it.
func (s Settings) CheckConflicts(clusterDomain string, cidrs networks.Networks) error {
	servers := slices.Concat(append(slices.Collect(maps.Values(s.Stubs)), s.Upstreams)...)
	for _, services := range cidrs.Services {
		if own := networks.DNS(services).String(); slices.Contains(servers, own) {
			return fmt.Errorf("%s is the address of cluster DNS, so queries would loop: give the address of the site's DNS server", own)
		}
	}
	clusterDomain = strings.ToLower(strings.TrimSuffix(clusterDomain, "."))
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(s.Stubs)), slices.Sorted(maps.Keys(s.Hosts))) {
		if strings.HasSuffix("."+name, "."+clusterDomain) {
			return fmt.Errorf("%s is in the cluster domain, whose names come only from Services: use another name, or create a Service", name)
		}
		zone := reverseZonePrefix(name)
		for _, cidr := range cidrs.All() {
			if cidr.Contains(zone.Addr()) && zone.Bits() >= cidr.Bits() {
				return fmt.Errorf("%s is in the cluster's range %s, whose reverse names are never forwarded: use a zone of the site's addresses", name, cidr)
			}
		}
	}
	return nil
}

// reverseZonePrefix returns the addresses of a reverse zone, or the zero value for another name.
func reverseZonePrefix(name string) netip.Prefix {
	address, base, labelBits := make([]byte, 4), 10, 8
	digits, found := strings.CutSuffix(name, ".in-addr.arpa")
	if !found {
		address, base, labelBits = make([]byte, 16), 16, 4
		digits, found = strings.CutSuffix(name, ".ip6.arpa")
	}
	bits := 0
	for _, label := range slices.Backward(strings.Split(digits, ".")) {
		value, err := strconv.ParseUint(label, base, labelBits)
		if !found || err != nil || bits == 8*len(address) {
			return netip.Prefix{}
		}
		address[bits/8] |= byte(value) << (8 - labelBits - bits%8)
		bits += labelBits
	}
	first, _ := netip.AddrFromSlice(address)
	return netip.PrefixFrom(first, bits)
}
