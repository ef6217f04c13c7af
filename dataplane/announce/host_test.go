package announce

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestHostInterface_PrefersSpecificNetworkThenLink(t *testing.T) {
	attached := func(name, prefix string, flags uint32) Network {
		return Network{netip.MustParsePrefix(prefix), &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name, RawFlags: flags}}}
	}
	h := &Host{Networks: []Network{attached("wide", "10.0.0.0/8", unix.IFF_RUNNING), attached("unplugged", "10.1.0.0/24", 0),
		attached("plugged", "10.1.0.0/24", unix.IFF_RUNNING), attached("alone", "10.2.0.0/24", 0)}}
	for addr, want := range map[string]string{"10.1.0.5": "plugged", "10.2.0.5": "alone", "10.3.0.5": "wide"} {
		if got, err := h.Interface(netip.MustParseAddr(addr)); err != nil || got.Attrs().Name != want {
			t.Errorf("%s: got %v, %v; want %s", addr, got, err, want)
		}
	}
}
