package enroll

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
)

// Place holds the addresses of a restored peer. A replacement host often has a different address than the lost one.
type Place struct {
	Advertise string // empty keeps the old address, or selects one if this host does not have it
	VIP       string // empty keeps the old virtual IP; "none" removes it
}

// resolveAddresses returns id with the addresses for this host, and prints a changed address.
func (p Place) resolveAddresses(c peer.Config, id peer.Identity, out func(format string, a ...any)) (peer.Identity, error) {
	previousVIP := id.Cluster.VIP
	switch v := strings.ToLower(strings.TrimSpace(p.VIP)); v {
	case "":
	case "none":
		id.Cluster.VIP = ""
	default:
		id.Cluster.VIP = v
	}
	requested := first(p.Advertise, id.Address)
	if a, err := netip.ParseAddr(requested); p.Advertise == "" && (err != nil || hasAddress(a) != nil) {
		requested = c.AdvertiseAddress
	}
	if id.Cluster.VIP != "" {
		v, err := netip.ParseAddr(id.Cluster.VIP)
		if err == nil {
			_, err = announce.Interface(v)
		}
		if err != nil {
			return id, fmt.Errorf("%w: pass a free address of this host's network with --vip, or use --vip none", err)
		}
	}
	addr, _, err := chooseAddress(requested, id.Cluster.VIP, "")
	if err != nil {
		return id, err
	}
	if err := id.Cluster.Validate(addr); err != nil {
		return id, err
	}
	if id.Address != "" && id.Address != addr.String() {
		out("This peer is now at %s; it was at %s.\n", addr, id.Address)
	}
	if previousVIP != id.Cluster.VIP {
		out("The virtual IP changes from %s to %s, also on the peers that follow. Update the kubeconfigs on other machines.\n",
			first(previousVIP, "none"), first(id.Cluster.VIP, "none"))
	}
	id.Address = addr.String()
	return id, nil
}

// installIdentity writes a restored peer's identity, the admin kubeconfig, and the systemd drop-in for the virtual IP.
// The other peers of the new cluster adopt its virtual IP.
func installIdentity(c peer.Config, id peer.Identity, cluster uint64) error {
	id.Phase = peer.PhaseMember
	return errors.Join(peer.WriteIdentity(c.StateDir, id), readdresspeer.MarkRestored(c.StateDir, cluster), WriteAdminKubeconfig(c, id), grantVIP(id.Cluster.VIP != ""))
}
