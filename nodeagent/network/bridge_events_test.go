package network

import (
	"net"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestBridgeEvents_ConstantChurnStillSyncs(t *testing.T) {
	var events bridgeEvents
	now, syncs := time.Now(), 0
	for range 30 {
		events.record(netlink.LinkUpdate{Link: &netlink.Bridge{}}, now)
		if now = now.Add(portsSettleTime / 10); events.settled(now) {
			syncs++
		}
	}
	if syncs != 3 {
		t.Errorf("got %d syncs in %v, want 3", syncs, 3*portsSettleTime)
	}
}

func TestBridgeEvents_PodsShareOneLaterSync(t *testing.T) {
	var events bridgeEvents
	bridge, now := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Index: 5, MTU: 1500, Flags: net.FlagUp}}, time.Now()
	update := netlink.LinkUpdate{Link: bridge}
	for _, c := range []struct {
		what   string
		change func()
		syncs  bool
	}{
		{"a new bridge", func() {}, true},
		{"the first pod", func() { bridge.Flags |= net.FlagRunning }, false},
		{"another pod", func() {}, false},
		{"another MTU", func() { bridge.MTU = 1400 }, true},
		{"the bridge is down", func() { bridge.Flags = 0 }, true},
		{"the bridge is deleted", func() { update.Header.Type = unix.RTM_DELLINK }, true},
	} {
		c.change()
		now = now.Add(portsSettleTime / 10)
		if got := events.settled(now) || events.record(update, now); got != c.syncs {
			t.Errorf("%s: got sync %t, want %t", c.what, got, c.syncs)
		}
	}
	now = now.Add(portsSettleTime)
	if first, second := events.settled(now), events.settled(now); !first || second {
		t.Errorf("after the last update: got syncs %t and %t, want only the first", first, second)
	}
}
