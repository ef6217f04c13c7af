package iscsi

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
)

// sessionPortals returns the addresses of a session as ADDRESS:PORT: the one that was logged in to, and the one to which
// the target may have redirected it.
func sessionPortals(session string) []string {
	var out []string
	connections, _ := filepath.Glob(session + "/device/connection*/iscsi_connection/connection*")
	for _, c := range connections {
		for _, prefix := range []string{"persistent_", ""} {
			if address := readSysfsAttribute(c, prefix+"address"); address != "" {
				out = append(out, net.JoinHostPort(address, readSysfsAttribute(c, prefix+"port")))
			}
		}
	}
	return slices.Compact(out)
}

// samePortal compares two portals, each with an IP address or a host name.
func samePortal(ctx context.Context, a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB {
		return false
	}
	if strings.EqualFold(hostA, hostB) {
		return true
	}
	// A name that does not resolve matches nothing.
	addressesA, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostA)
	addressesB, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostB)
	return slices.ContainsFunc(addressesA, func(x netip.Addr) bool {
		return slices.ContainsFunc(addressesB, func(y netip.Addr) bool { return x.Unmap() == y.Unmap() })
	})
}

// filterSessionsByPortal returns the sessions that use one of the disk's portals. It fails if there are sessions but none matches.
// IQNs are not unique, because appliances ship with the same default name, so such a session may lead to another
// appliance's disk. A second login is unsafe too: if the target is the same, the host would see each disk twice.
func (d disk) filterSessionsByPortal(ctx context.Context, sessions []string) ([]string, error) {
	var matching, others []string
	for _, s := range sessions {
		portals := sessionPortals(s)
		if slices.ContainsFunc(portals, func(have string) bool {
			return slices.ContainsFunc(d.Portals, func(want string) bool { return samePortal(ctx, have, want) })
		}) {
			matching = append(matching, s)
		} else {
			others = append(others, portals...)
		}
	}
	if len(matching) == 0 && len(sessions) > 0 {
		return nil, fmt.Errorf("this host is logged in to a target with the same IQN at %s, which is not among the volume's portals (%s): "+
			"if it is the same target, add that address to the volume's portals; if it is another one, give it an IQN of its own", strings.Join(others, ", "), strings.Join(d.Portals, ", "))
	}
	return matching, nil
}
