package network

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The kernel marks a listing during which something changed as interrupted. Pods' links come and go all the time.
func TestPodsThatComeAndGoDoNotDisturbTheNetwork(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	cable := func(n int) *netlink.Veth {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = fmt.Sprintf("veth%d", n)
		return &netlink.Veth{LinkAttrs: attrs, PeerName: fmt.Sprintf("vpeer%d", n)}
	}
	a.do(func() error { // as many pods as make a listing take several messages
		for n := range 60 {
			if err := netlink.LinkAdd(cable(100 + n)); err != nil {
				return err
			}
			if err := up(fmt.Sprintf("veth%d", 100+n), fmt.Sprintf("10.9.%d.1/24", n)); err != nil {
				return err
			}
		}
		return nil
	})
	var stop atomic.Bool
	ended := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := unix.Setns(a.fd, unix.CLONE_NEWNET)
		for !stop.Load() && err == nil {
			if err = netlink.LinkAdd(cable(1)); err == nil {
				err = netlink.LinkDel(cable(1))
			}
		}
		ended <- err
	}()
	err := a.try(func() error {
		for n := range 50 { // the part of a turn that listens to the kernel
			ups, _, err := a.net.uplinks()
			if err == nil {
				err = errors.Join(a.net.routeServices(ups), applyRoutes(plan{}))
			}
			if err != nil {
				return fmt.Errorf("turn %d: %w", n, err)
			}
		}
		return nil
	})
	stop.Store(true)
	if err := errors.Join(err, <-ended); err != nil {
		t.Fatal(err)
	}
}
