package announce

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

func TestHold_FailsWithoutALink(t *testing.T) {
	t.Parallel()
	withVethPair(t, func(_, other netns.NsHandle) {
		there, err := netlink.NewHandleAt(other)
		must(t, err)
		defer there.Close()
		cable, err := there.LinkByName("b")
		must(t, err)
		must(t, there.LinkSetDown(cable))
		ctx, cancel := context.WithTimeout(t.Context(), 3*Lifetime)
		defer cancel()
		h := New(netip.MustParseAddr("192.0.2.10"), slog.New(slog.DiscardHandler))
		if err := h.Hold(ctx); err == nil || !strings.Contains(err.Error(), "interface a has no link") {
			t.Errorf("got %v, want an error that names the interface", err)
		}
		cancel()
		if err := h.AwaitLink(ctx); err == nil {
			t.Error("AwaitLink without a link: got nil, want the context's error")
		}
		must(t, there.LinkSetUp(cable))
		must(t, h.AwaitLink(t.Context()))
	})
}
