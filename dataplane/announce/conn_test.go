package announce

import (
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestConn_ReceivesAfterLinkFlap(t *testing.T) {
	forEachFamily(t, "192.0.2.2", "2001:db8::2", func(t *testing.T, addr string, _, _ netns.NsHandle) {
		a := netip.MustParseAddr(addr)
		link, err := Interface(a)
		must(t, err)
		must(t, netlink.LinkSetDown(link))
		w, received, err := watchAddr(link, a)
		must(t, err)
		defer w.Close()
		must(t, netlink.LinkSetUp(link))
		poll.Until(t, 20*time.Second, "a probe reply arrives", func() bool { return w.Probe(a) == nil && len(received) > 0 })
	})
}
