package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/announce"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/pki"
)

// InitOptions are the flags of `controld init`.
type InitOptions struct {
	Config    peer.Config
	Name      string // overrides the configuration's
	Advertise string
	Cluster   peer.Cluster // networks that it does not name are the defaults
	DualStack bool
	Out       io.Writer // progress
}

// Init makes this host the first peer of a new cluster and returns when it
// serves.
func Init(ctx context.Context, o InitOptions) error {
	c := o.Config
	svc, err := openService(ctx)
	if err != nil {
		return err
	}
	defer svc.close()
	id, err := peer.ReadIdentity(c.StateDir)
	switch {
	case err == nil && id.Phase == peer.PhaseInit && id.First:
		fmt.Fprintf(o.Out, "resuming the unfinished init of %s\n", id.Name)
	case err == nil:
		return fmt.Errorf("this host is the peer %s of a cluster already: `controld status` shows it, `controld reset --yes` removes it", id.Name)
	case !errors.Is(err, peer.NoIdentity):
		return err
	default:
		if err := preflight(c, svc.active(ctx)); err != nil {
			return err
		}
		if err := checkNoEarlierPeer(c.StateDir, peer.AdminKubeconfig); err != nil {
			return err
		}
		name, err := c.NewPeerName(o.Name)
		if err != nil {
			return err
		}
		addr, err := chooseAddress(first(o.Advertise, c.AdvertiseAddress), o.Cluster.VIP, "")
		if err != nil {
			return err
		}
		if o.Cluster, err = o.cluster(addr); err != nil {
			return err
		}
		if o.Cluster.VIP != "" {
			if err := vipFree(ctx, o.Cluster.VIP); err != nil {
				return err
			}
		}
		if id, err = found(c, name, addr, o.Cluster); err != nil {
			return err
		}
	}
	if err := WriteAdminKubeconfig(c, id); err != nil {
		return err
	}
	if err := grantVIP(id.Cluster.VIP != ""); err != nil {
		return err
	}
	if err := own(c.StateDir); err != nil {
		return err
	}
	if err := svc.start(ctx, o.Out); err != nil {
		return err
	}
	if err := waitReady(ctx, o.Out, svc); err != nil {
		return err
	}
	return markMember(c, id)
}

// cluster is what is asked for, made whole for a first peer at addr.
func (o InitOptions) cluster(addr netip.Addr) (peer.Cluster, error) {
	n, err := networks.Parse(o.Cluster.ClusterCIDR, o.Cluster.ServiceCIDR)
	if err != nil {
		return o.Cluster, err
	}
	if n, err = networks.Choose(networks.FamilyOf(addr), o.DualStack, n); err != nil {
		return o.Cluster, err
	}
	own, err := addresses()
	if err != nil {
		return o.Cluster, err
	}
	c := o.Cluster.WithNetworks(n)
	if err := c.Validate(addr); err != nil {
		return c, err
	}
	return c, checkHostNetworks(n, own)
}

// checkHostNetworks refuses ranges that contain an address of this host, on any interface. The ranges of a second IP family
// must not even overlap a network of this host.
func checkHostNetworks(n networks.Networks, own []netip.Prefix) error {
	for _, p := range own {
		if err := n.Secondary().CheckOverlap("a network of this host", p); err != nil {
			return err
		}
		if err := n.CheckOverlap("an address of this host", netip.PrefixFrom(p.Addr(), p.Addr().BitLen())); err != nil {
			return err
		}
	}
	return nil
}

// checkNoEarlierPeer refuses a host that has no identity but shows other signs of being a peer. A new cluster there would
// replace the admin kubeconfig or the CA keys, and could compete for the old cluster's nodes and virtual IP.
func checkNoEarlierPeer(stateDir, kubeconfig string) error {
	if _, err := os.Lstat(kubeconfig); err == nil { // it is on another file system than the state, and reset removes it
		return fmt.Errorf("this host was a peer (%s exists), but its identity is not in %s: mount the disk that belongs there, and run `systemctl start controld`; only if that disk is lost, run `controld reset --yes` first", kubeconfig, stateDir)
	}
	dir := pki.Dir(filepath.Join(stateDir, "pki"))
	if _, err := os.Lstat(dir.APIServer().Cert); err == nil { // an interrupted init leaves the CAs alone
		return fmt.Errorf("%s holds the keys of an earlier cluster, but no identity belongs to them: move it away if they are not needed, then run this again", dir)
	}
	return nil
}

// found writes the state of a new cluster's first peer; the identity comes last,
// so that an interrupted run leaves nothing that counts.
func found(c peer.Config, name string, addr netip.Addr, cl peer.Cluster) (peer.Identity, error) {
	var id peer.Identity
	if ents, err := os.ReadDir(filepath.Join(c.StateDir, "raft")); err == nil && len(ents) > 0 {
		return id, fmt.Errorf("%s holds the data of an earlier cluster, but no identity belongs to it: move it away if it is not needed, then run this again", filepath.Join(c.StateDir, "raft"))
	}
	dir := pki.Dir(filepath.Join(c.StateDir, "pki"))
	if err := os.RemoveAll(string(dir)); err != nil { // of a run that was interrupted
		return id, fmt.Errorf("clear %s: %w", dir, err)
	}
	b, err := pki.NewBundle(time.Now())
	if err != nil {
		return id, err
	}
	if err := b.Write(dir); err != nil {
		return id, err
	}
	rid, err := peer.NewID()
	if err != nil {
		return id, err
	}
	id = peer.Identity{ID: rid, Name: name, Address: addr.String(), First: true, Phase: peer.PhaseInit, Cluster: cl}
	return id, peer.WriteIdentity(c.StateDir, id)
}

// WriteAdminKubeconfig makes a kubeconfig for the operator on this host, towards
// the vip, or this peer where there is none.
func WriteAdminKubeconfig(c peer.Config, id peer.Identity) error {
	ca, err := pki.Dir(filepath.Join(c.StateDir, "pki")).Authority()
	if err != nil {
		return err
	}
	server := "https://" + net.JoinHostPort(first(id.Cluster.VIP, id.Address), strconv.Itoa(c.APIPort))
	k, err := pki.AdminKubeconfig(ca, server, "admin", time.Now())
	if err != nil {
		return err
	}
	return pki.WriteFile(peer.AdminKubeconfig, k, 0o600)
}

// vipFree refuses an address that somebody has.
func vipFree(ctx context.Context, addr string) error {
	a, err := netip.ParseAddr(addr)
	if err != nil {
		return fmt.Errorf("vip: %w", err)
	}
	if hasAddress(a) == nil {
		return fmt.Errorf("the virtual IP %s is in use by this host: remove it from its interface, or choose a free address of the network", addr)
	}
	owner, err := announce.Probe(ctx, a)
	if err != nil {
		return fmt.Errorf("check whether the virtual IP is free: %w", err)
	}
	if owner != nil {
		return fmt.Errorf("the virtual IP %s is in use by the machine with the MAC address %s: choose a free address of the network", addr, owner)
	}
	return nil
}

func markMember(c peer.Config, id peer.Identity) error {
	id.Phase = peer.PhaseMember
	if err := peer.WriteIdentity(c.StateDir, id); err != nil {
		return err
	}
	return own(c.StateDir)
}

func first(a, b string) string {
	if a != "" {
		return a
	}
	return b
}
