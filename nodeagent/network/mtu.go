package network

import (
	"fmt"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// updateRunningPodMTU gives the running pods and their bridge the MTU that new pods get. A bridge silently drops a frame that is
// too large for the receiving port, so pods with different MTUs would lose large datagrams. It returns hints.
func (n *Network) updateRunningPodMTU(mtu int) (hints []string) {
	bridge, err := netlink.LinkByName(cniBridge)
	if err != nil {
		return nil // no pod has started yet
	}
	for _, s := range n.readCachedSandboxes(podUIDArg) {
		a := s.attachment()
		if a.hostVeth == nil || a.hostVeth.Attrs().MasterIndex != bridge.Attrs().Index || a.hostVeth.Attrs().MTU == mtu {
			continue
		}
		if err := a.setMTU(mtu); err != nil && s.attachment().hostVeth != nil {
			hints = append(hints, fmt.Sprintf("pod %s keeps MTU %d while other pods have %d, and may lose large datagrams: %v: delete the pod", podNames([]sandbox{s}), a.hostVeth.Attrs().MTU, mtu, err))
		}
	}
	if bridge.Attrs().MTU != mtu {
		if err := netlink.LinkSetMTU(bridge, mtu); err != nil {
			hints = append(hints, fmt.Sprintf("cannot set MTU %d on %s: %v", mtu, cniBridge, err))
		}
	}
	return hints
}

// setMTU sets the MTU on both ends of the pod's veth pair. It changes the host end last, so that an interrupted change
// is retried. If the pod has set a smaller MTU itself, that is kept.
func (a attachment) setMTU(mtu int) error {
	ns, err := netns.GetFromPath(a.netnsPath)
	if err != nil {
		return fmt.Errorf("open its network namespace: %w", err)
	}
	defer func() { _ = ns.Close() }()
	inside, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("enter its network namespace: %w", err)
	}
	defer inside.Close()
	peer, err := inside.LinkByIndex(a.hostVeth.Attrs().ParentIndex)
	if err != nil {
		return fmt.Errorf("find its interface: %w", err)
	}
	if have := peer.Attrs().MTU; have > mtu || have == a.hostVeth.Attrs().MTU {
		if err := inside.LinkSetMTU(peer, mtu); err != nil {
			return err
		}
	}
	return netlink.LinkSetMTU(a.hostVeth, mtu)
}
