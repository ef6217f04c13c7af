package hostprobe

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// linkState describes an interface that has no carrier.
type linkState struct {
	kind       string // as `ip -d link` shows it; "device" for hardware
	enabled    bool
	bond       string // the bond that the interface is a member of
	address    string // a global address
	hadCarrier bool   // at some time since the boot
}

// evidenceOfUse returns why the interface should have a link, or "" if it seems to be unused.
func (s linkState) evidenceOfUse() string {
	switch {
	case s.bond != "":
		return "it is a member of the bond " + s.bond
	case s.kind != "device" && s.kind != "bond" && s.kind != "vlan" && s.kind != "veth":
		return "" // Idle bridges and tunnels have no carrier.
	case s.address != "":
		return "it has the address " + s.address
	case s.kind == "device" && s.enabled && s.hadCarrier: // Network managers remove the addresses with the carrier.
		return "it had one earlier"
	}
	return ""
}

// Links reports the network interfaces that are in use and have no link.
func Links(host string) []health.Result {
	links, err := rtnetlink.List(netlink.LinkList)
	if err != nil {
		return []health.Result{health.CheckLinks.Incomplete("cannot list the interfaces of " + host + ": " + err.Error())}
	}
	addresses, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return []health.Result{health.CheckLinks.Incomplete("cannot list the addresses of " + host + ": " + err.Error())}
	}
	addressByLink, bondByIndex := map[int]string{}, map[int]string{}
	for _, address := range addresses {
		if address.IP.IsGlobalUnicast() && addressByLink[address.LinkIndex] == "" {
			addressByLink[address.LinkIndex] = address.IPNet.String()
		}
	}
	for _, link := range links {
		if link.Type() == "bond" {
			bondByIndex[link.Attrs().Index] = link.Attrs().Name
		}
	}
	var warnings []health.Warning
	for _, link := range links {
		attrs := link.Attrs()
		if attrs.RawFlags&unix.IFF_LOWER_UP != 0 {
			continue
		}
		state := linkState{
			kind: link.Type(), enabled: attrs.RawFlags&unix.IFF_UP != 0, bond: bondByIndex[attrs.MasterIndex],
			address: addressByLink[attrs.Index], hadCarrier: hadCarrier(attrs.Name),
		}
		if evidence := state.evidenceOfUse(); evidence != "" {
			warning := health.Newf(health.LinkDown, host, "the interface %s has no link, although %s", attrs.Name, evidence).WithSubject(attrs.Name)
			if !state.enabled {
				warning.Message += "; it is disabled"
			}
			warnings = append(warnings, warning)
		}
	}
	return health.CheckLinks.FromWarnings(warnings)
}

func hadCarrier(name string) bool {
	text, _ := os.ReadFile(filepath.Join("/sys/class/net", name, "carrier_up_count")) // An error leaves the count at 0.
	count, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return count > 0
}
