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

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// Probe finds a machine that listens on no port, reports an unused address as free, and adds no entry to the
// neighbours' caches.
func TestProbe_FindsOwner(t *testing.T) {
	t.Parallel()
	withVethPair(t, func(self, other netns.NsHandle) {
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
				t.Errorf("Probe(%s) = %v, want the other machine's MAC: %v", addr, owner, taken)
			}
		}
		ns, err := there.NeighList(b.Attrs().Index, netlink.FAMILY_V4)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range ns {
			if n.IP.Equal(netip.MustParseAddr("192.0.2.50").AsSlice()) {
				t.Errorf("got neighbour entry %v at %v, want none", n.IP, n.HardwareAddr)
			}
		}
		if _, err := Probe(context.Background(), netip.MustParseAddr("198.51.100.1")); err == nil {
			t.Error("probing an address of another subnet succeeded, want an error")
		}
	})
}

// logBuffer is a log that a test can read while it is being written.
type logBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// The holder logs the MAC address of another machine that uses its address.
func TestHold_LogsAddressConflict(t *testing.T) {
	t.Parallel()
	forEachFamily(t, "192.0.2.2", "2001:db8::2", func(t *testing.T, addr string, self, other netns.NsHandle) {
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
		var log logBuffer
		done := make(chan error, 1)
		go func() {
			runtime.LockOSThread()
			err := netns.Set(self)
			if err == nil {
				err = New(netip.MustParseAddr(addr), slog.New(slog.NewTextHandler(&log, nil))).Hold(ctx)
			}
			done <- err
		}()
		poll.Until(t, 20*time.Second, "the other machine's MAC address is logged", func() bool { return strings.Contains(log.String(), b.Attrs().HardwareAddr.String()) })
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

func TestProbe_IgnoresOwnSecondNIC(t *testing.T) {
	t.Parallel()
	withVethPair(t, func(self, other netns.NsHandle) {
		there, err := netlink.NewHandleAt(other)
		must(t, err)
		defer there.Close()
		second, err := there.LinkByName("b")
		must(t, err)
		must(t, there.LinkSetNsFd(second, int(self)))
		second, err = netlink.LinkByName("b")
		must(t, err)
		must(t, netlink.LinkSetUp(second))
		addr := netip.MustParseAddr("192.0.2.1")
		first, err := Interface(addr)
		must(t, err)
		conn, received, err := watchAddr(first, addr)
		must(t, err)
		defer conn.Close()
		poll.Until(t, 20*time.Second, "the second NIC answers", func() bool { return conn.Probe(addr) == nil && len(received) > 0 })
		if got, err := Probe(t.Context(), addr); got != nil || err != nil {
			t.Errorf("got %v, %v; want no other machine", got, err)
		}
	})
}
