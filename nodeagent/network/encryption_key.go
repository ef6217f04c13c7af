package network

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/nodeagent/internal/wireguard"
)

const (
	keyLifetime = 7 * 24 * time.Hour
	// keyAliasFormat is the alias of the WireGuard device. The private key exists only in the kernel, so its age is
	// kept there too. Both survive a restart of noded, and neither survives a reboot.
	keyAliasFormat = "key created at uptime %d"
	// publishTimeout limits how long an unreachable API delays a sync.
	publishTimeout = 3 * time.Second
)

// syncKey gives the device its first key, and replaces a key that has expired or that the operator has removed from the
// Node.
func (n *Network) syncKey(ctx context.Context, link netlink.Link, device *wireguard.Device) error {
	var uptime unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime); err != nil {
		return fmt.Errorf("read the uptime: %w", err)
	}
	var created int64
	_, err := fmt.Sscanf(link.Attrs().Alias, keyAliasFormat, &created)
	expired := err != nil || time.Duration(uptime.Sec-created)*time.Second >= keyLifetime

	s := &n.encryption
	s.key = device.Key
	if self, err := n.cfg.Nodes.Lister().Get(n.cfg.NodeName); err == nil {
		published := self.Annotations[security.WireGuardKeyAnnotation]
		expired = expired || s.keySeenOnNode && published == ""
		s.keySeenOnNode = s.keySeenOnNode || published == s.key.String()
	}
	if !s.key.IsZero() && !expired {
		return nil
	}
	private, public, err := wireguard.GenerateKey()
	if err != nil {
		return err
	}
	// A working key is replaced only after its successor is published, so an API outage does not disconnect the node.
	// After a crash between the two steps, publishEncryptionState corrects the Node.
	if !s.key.IsZero() {
		if err := n.annotateNode(ctx, public); err != nil {
			s.hints = append(s.hints, "the rotation of the WireGuard key waits until the Node can be updated: "+err.Error())
			return nil
		}
	}
	if err := device.SetPrivateKey(private); err != nil {
		return err
	}
	s.key, s.keySeenOnNode = public, false
	n.log.Info("created a WireGuard key for pod traffic", "publicKey", public.String())
	if err := netlink.LinkSetAlias(link, fmt.Sprintf(keyAliasFormat, uptime.Sec)); err != nil {
		return fmt.Errorf("record the age of the WireGuard key: %w", err)
	}
	return nil
}

// publishEncryptionState corrects the annotations of this node's Node, and returns the hints about encryption.
func (n *Network) publishEncryptionState(ctx context.Context) (hints []string) {
	s := &n.encryption
	hints, s.publishFailed = append(hints, s.hints...), false
	if other := n.Other(); other != "" && n.cfg.Encrypt {
		hints = append(hints, fmt.Sprintf("noded does not encrypt this node's pod traffic, because the node uses another CNI (%s): enable encryption in that CNI, and run `controld harden --pod-encryption none` on a peer", other))
	}
	if s.key.IsZero() && (indexes{}).of(wireGuardName) >= 0 {
		return hints // The previous process's device has not been read yet, and its key must stay published.
	}
	self, err := n.cfg.Nodes.Lister().Get(n.cfg.NodeName)
	if err != nil || self.Annotations[security.WireGuardKeyAnnotation] == s.key.String() && self.Annotations[security.WireGuardStateAnnotation] == n.wireGuardState(s.key) {
		return hints
	}
	if err := n.annotateNode(ctx, s.key); err != nil {
		n.log.Debug("cannot update the Node's WireGuard annotations; retrying", "err", err)
		// Without a key on either side, no traffic depends on the annotations, and the periodic resync is soon enough.
		if s.publishFailed = !s.key.IsZero() || self.Annotations[security.WireGuardKeyAnnotation] != ""; s.publishFailed {
			hints = append(hints, "pod traffic to other nodes may be blocked until the Node's WireGuard annotations can be updated: "+err.Error())
		}
	}
	return hints
}

// wireGuardState returns the value of security.WireGuardStateAnnotation for a node with this key.
func (n *Network) wireGuardState(key wireguard.PublicKey) string {
	switch {
	case n.Other() != "":
		return security.WireGuardOtherCNI
	case key.IsZero() && !wireguard.Available():
		return security.WireGuardNoModule
	case n.cfg.Encrypt:
		return security.WireGuardRequired
	}
	return ""
}

func (n *Network) annotateNode(ctx context.Context, key wireguard.PublicKey) error {
	if n.cfg.PatchNode == nil {
		return nil
	}
	annotations := map[string]any{security.WireGuardKeyAnnotation: key.String(), security.WireGuardStateAnnotation: n.wireGuardState(key)}
	for name, value := range annotations {
		if value == "" {
			annotations[name] = nil // In a merge patch, null removes the annotation.
		}
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": annotations}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	return n.cfg.PatchNode(ctx, patch)
}
