package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// The tests of this package run in a network namespace of their own.
func TestReplacementAddress_FollowsTheHost(t *testing.T) {
	for _, c := range []struct {
		name, nodeIP string
		addresses    []string
		want         string
	}{
		{name: "unchanged", addresses: []string{"203.0.113.13/24"}},
		{name: "another address was added first", addresses: []string{"203.0.113.63/24", "203.0.113.13/24"}},
		{name: "replaced", addresses: []string{"203.0.113.63/24"}, want: "203.0.113.63"},
		{name: "replaced beside a virtual IP", addresses: []string{"203.0.113.11/32", "203.0.113.63/24"}, want: "203.0.113.63"},
		{name: "only a virtual IP is left", addresses: []string{"203.0.113.11/32"}},
		{name: "no address"},
		{name: "nodeIP is set", nodeIP: "203.0.113.13", addresses: []string{"203.0.113.63/24"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			link := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "moving0"}, PeerName: "moving1"}
			if err := netlink.LinkAdd(link); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = netlink.LinkDel(link) }()
			err := netlink.LinkSetUp(link)
			for _, s := range c.addresses {
				a, parseErr := netlink.ParseAddr(s)
				err = errors.Join(err, parseErr, netlink.AddrAdd(link, a))
			}
			if err != nil {
				t.Fatal(err)
			}
			var want netip.Addr
			if c.want != "" {
				want = netip.MustParseAddr(c.want)
			}
			if got := replacementAddress(config.Config{NodeIP: c.nodeIP}, netip.MustParseAddr("203.0.113.13"), netip.MustParsePrefix("203.0.113.0/24"), []string{"203.0.113.11:6443", "203.0.113.12:6443"}); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestAnyPeerAnswers_NeedsOneThatListens(t *testing.T) {
	var listeners [2]net.Listener
	for i := range listeners {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close() }()
		listeners[i] = l
	}
	peers := []string{listeners[0].Addr().String(), listeners[1].Addr().String()}
	for i, want := range []bool{true, false} {
		if err := listeners[i].Close(); err != nil {
			t.Fatal(err)
		}
		if got := anyPeerAnswers(t.Context(), peers); got != want {
			t.Errorf("with %d of 2 peers stopped: got %v, want %v", i+1, got, want)
		}
	}
}

func TestWatchPrimaryIP_RestartsOnlyIfAPeerAnswers(t *testing.T) {
	cfg, err := config.Parse([]byte("stateDir: " + t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	link := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "moving0"}, PeerName: "moving1"}
	if err := netlink.LinkAdd(link); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = netlink.LinkDel(link) }()
	replacement, err := netlink.ParseAddr("203.0.113.63/24")
	if err := errors.Join(err, netlink.LinkSetUp(link), netlink.AddrAdd(link, replacement)); err != nil {
		t.Fatal(err)
	}
	api, err := net.Listen("tcp", "203.0.113.63:0")
	if err != nil {
		t.Fatal(err)
	}
	set, err := peers.Open(filepath.Join(cfg.StateDir, "peers"), api.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	follow := func(when string, want error) {
		synctest.Test(t, func(t *testing.T) {
			n := &feature.Node{Log: slog.New(slog.DiscardHandler), CheckNextStart: func() error { return nil }, Config: func() config.Config { return cfg }, Peers: set}
			m := &Manager{Node: n, IPs: []netip.Addr{netip.MustParseAddr("203.0.113.13")}}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if got := m.watchPrimaryIP(ctx, func() []netip.Addr { return nil }); !errors.Is(got, want) {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		})
	}
	follow("the peer answers", feature.ErrRestart)
	if err := api.Close(); err != nil {
		t.Fatal(err)
	}
	follow("no peer answers", context.DeadlineExceeded)
}
