package network

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// getNodeTimeout is short, because routes are not updated during the request.
const getNodeTimeout = 3 * time.Second

// sandboxesOutsidePodCIDRs returns the running sandboxes of the built-in network whose addresses are no longer routed to
// this node. A node's pod CIDR can change after a restore, or when its Node is recreated. An IP family without a pod
// CIDR is ignored, because the node may get the same one again.
func (n *Network) sandboxesOutsidePodCIDRs(podCIDRs []netip.Prefix) (found []sandbox) {
	outside := func(ip netip.Addr) bool {
		podCIDR := firstPrefixOfFamily(familyOf(ip), podCIDRs)
		return podCIDR.IsValid() && !podCIDR.Contains(ip)
	}
	for _, s := range n.readCachedSandboxes(podUIDArg) {
		if a := s.attachment(); a.hostVeth != nil && slices.ContainsFunc(a.ips, outside) && (s.NetworkName == cniName || n.hasIPLease(s)) {
			found = append(found, s)
		}
	}
	return found
}

// checkPodCIDRChange returns why running pods must not be moved to these pod CIDRs now, or nil. The cached Node is not
// enough to stop a pod, because it may come from a peer that is cut off.
func (n *Network) checkPodCIDRChange(ctx context.Context, podCIDRs []netip.Prefix) error {
	if err := checkActiveCNISubnets(n.cfg.CNIConfDir, podCIDRs); err != nil {
		return err
	}
	if n.cfg.GetNode == nil {
		return errors.New("the Node cannot be read: delete these pods")
	}
	ctx, cancel := context.WithTimeout(ctx, getNodeTimeout)
	defer cancel()
	current, err := n.cfg.GetNode(ctx)
	if err != nil {
		return fmt.Errorf("cannot confirm the change: %w; see `controld status` on a peer", err)
	}
	assigned := slices.Concat(n.cfg.PodCIDRs, toNode(current).blocks)
	if slices.ContainsFunc(podCIDRs, func(p netip.Prefix) bool { return !slices.Contains(assigned, p) }) {
		return errors.New("this node's copy of its Node is out of date; see `controld status` on a peer")
	}
	return nil
}

// checkActiveCNISubnets returns an error if the runtime uses a file with other subnets, such as an old copy of our
// configuration. Each new sandbox would then get a wrong address too, and the pods would restart endlessly.
func checkActiveCNISubnets(dir string, podCIDRs []netip.Prefix) error {
	entries, err := os.ReadDir(dir)
	first := slices.IndexFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() && isCNIConfigFile(e.Name()) })
	if err != nil || first < 0 {
		return err
	}
	path := filepath.Join(dir, entries[first].Name())
	conf, err := os.ReadFile(path)
	missing := func(p netip.Prefix) bool { return !bytes.Contains(conf, fmt.Appendf(nil, "%q", p.Masked())) }
	if bytes.Contains(conf, []byte(`"subnet"`)) && slices.ContainsFunc(podCIDRs, missing) {
		return fmt.Errorf("the runtime uses %s, which has other subnets: update or remove that file", path)
	}
	return err
}
