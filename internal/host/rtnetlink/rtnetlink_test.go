package rtnetlink

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func TestList_RetriesInterruptedDump(t *testing.T) {
	calls := 0
	listing := func(interrupted int) func() ([]int, error) {
		calls = 0
		return func() ([]int, error) {
			if calls++; calls <= interrupted {
				return []int{calls}, netlink.ErrDumpInterrupted
			}
			return []int{0}, nil
		}
	}
	if v, err := List(listing(2)); err != nil || v[0] != 0 || calls != 3 {
		t.Errorf("interrupted twice: got %v, %v after %d calls; want [0] after 3", v, err, calls)
	}
	if v, err := List(listing(1000)); err != nil || v[0] != calls || calls != maxDumpAttempts {
		t.Errorf("always interrupted: got %v, %v after %d calls; want the result of the last allowed attempt", v, err, calls)
	}
	broken := errors.New("broken")
	if _, err := List(func() ([]int, error) { return nil, broken }); !errors.Is(err, broken) {
		t.Errorf("got %v, want the error of the dump", err)
	}
}

// The kernel drops updates for a slow reader, and package netlink then closes the subscription.
func TestWatch_ResubscribesAfterOverflow(t *testing.T) {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	change := func(n int) {
		t.Helper()
		a := &netlink.Addr{IPNet: netlink.NewIPNet(netip.AddrFrom4([4]byte{127, 1, byte(n >> 8), byte(n)}).AsSlice())}
		if err := errors.Join(netlink.AddrAdd(lo, a), netlink.AddrDel(lo, a)); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	began, seen, slow, ended := make(chan bool), make(chan string, 1), make(chan bool), make(chan bool)
	go func() {
		defer close(ended)
		Watch(ctx, Watcher{
			Began: func() { began <- true },
			Addr: func(u netlink.AddrUpdate) {
				<-slow
				select {
				case seen <- u.LinkAddress.IP.String():
				default:
				}
			},
			Failed: func(err error) { t.Error(err) },
		})
	}()
	<-began
	for n := range 3000 {
		change(n)
	}
	close(slow)
	<-began // A second call of Began is the only sign of missed updates.
	for len(seen) > 0 {
		<-seen
	}
	change(5000)
	if got := <-seen; got != "127.1.19.136" {
		t.Errorf("got an update for %s after resubscribing, want 127.1.19.136", got)
	}
	cancel()
	<-ended
}
