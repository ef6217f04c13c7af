package announce

import (
	"context"
	"log/slog"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/tripod-cluster/tripod/internal/poll"
)

// A machine that has the address is found, though it listens on no port at all; a free
// address is free, and the probe leaves nothing in the neighbours' tables.
func TestProbeFindsWhoHasAnAddress(t *testing.T) {
	t.Parallel()
	wire(t, func(self, other netns.NsHandle) {
		there, err := netlink.NewHandleAt(other)
		if err != nil {
			t.Fatal(err)
		}
		b, err := there.LinkByName("b")
		if err != nil {
			t.Fatal(err)
		}
		for addr, taken := range map[string]bool{"192.0.2.2": true, "2001:db8::2": true, "192.0.2.50": false, "2001:db8::50": false} {
			owner, err := Probe(context.Background(), netip.MustParseAddr(addr))
			if err != nil {
				t.Fatalf("%s: %v", addr, err)
			}
			if taken && owner.String() != b.Attrs().HardwareAddr.String() || !taken && owner != nil {
				t.Errorf("%s: %v answers", addr, owner)
			}
		}
		ns, err := there.NeighList(b.Attrs().Index, netlink.FAMILY_V4)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range ns {
			if n.IP.Equal(netip.MustParseAddr("192.0.2.50").AsSlice()) {
				t.Errorf("the neighbour believes that %v is at %v", n.IP, n.HardwareAddr)
			}
		}
		if _, err := Probe(context.Background(), netip.MustParseAddr("198.51.100.1")); err == nil {
			t.Error("an address of another network is probed")
		}
	})
}

// lines is a log that a test reads while it is written.
type lines struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Who holds the address says so when another machine has it too, by its Ethernet address.
func TestAHolderNamesWhoElseHasTheAddress(t *testing.T) {
	t.Parallel()
	each(t, "192.0.2.2", "2001:db8::2", func(t *testing.T, addr string, self, other netns.NsHandle) {
		there, err := netlink.NewHandleAt(other)
		if err != nil {
			t.Fatal(err)
		}
		b, err := there.LinkByName("b")
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var log lines
		done := make(chan error, 1)
		go func() {
			runtime.LockOSThread()
			err := netns.Set(self)
			if err == nil {
				err = New(netip.MustParseAddr(addr), slog.New(slog.NewTextHandler(&log, nil))).Hold(ctx)
			}
			done <- err
		}()
		poll.Until(t, 20*time.Second, "the other machine is named", func() bool { return strings.Contains(log.String(), b.Attrs().HardwareAddr.String()) })
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}
