package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// InitOptions are the flags of `controld init`.
type InitOptions struct {
	Config    peer.Config
	Name      string // overrides the configuration's
	Advertise string
	Cluster   peer.Cluster // networks that it does not name are the defaults
	DualStack bool
	Out       io.Writer // progress
	// LoadBalancerAddresses are the ranges of the AddressPool "default". If there are none, no pool is created.
	LoadBalancerAddresses []string
	IgnoredChecks         IgnoredChecks
	Security              SecurityOptions
	PKI                   PKIOptions
	// EmulatedVersion is the Kubernetes minor version of the new cluster. Empty means that of this program.
	EmulatedVersion string
	// CheckSettings is passed to the checks of a join. Init does not use it.
	CheckSettings SettingsCheck
}

// Init is EnsureInitialized without the outcome.
func Init(ctx context.Context, o InitOptions) error {
	_, err := EnsureInitialized(ctx, o)
	return err
}

// EnsureInitialized makes this host the first peer of a new cluster and returns when it serves. It also succeeds if an
// earlier call with the same options has done so.
func EnsureInitialized(ctx context.Context, o InitOptions) (Outcome, error) {
	if err := o.Security.validate(); err != nil {
		return Outcome{}, err
	}
	svc, err := openService(ctx)
	if err != nil {
		return Outcome{}, err
	}
	defer svc.close()
	id, err := o.ensureIdentity(ctx, svc)
	if err != nil {
		return Outcome{}, err
	}
	if id.Phase == peer.PhaseInit {
		return Outcome{Identity: id, Enrolled: true, Changed: true}, o.startCluster(ctx, svc, id)
	}
	outcome, err := ensureServing(ctx, o.Config, id, svc, o.Out)
	if err != nil {
		return outcome, err
	}
	created, err := o.ensureAddressPool(ctx)
	outcome.Changed = outcome.Changed || created
	return outcome, err
}

// ensureIdentity creates this host's identity, or checks that the options agree with the existing one.
func (o InitOptions) ensureIdentity(ctx context.Context, svc *service) (peer.Identity, error) {
	dir := o.Config.StateDir
	id, err := peer.ReadIdentity(dir)
	if errors.Is(err, peer.NoIdentity) {
		return o.createIdentity(ctx, svc)
	}
	if err != nil {
		return peer.Identity{}, err
	}
	if err := errors.Join(o.checkRepeat(id), o.checkRepeatedVersion(id), o.Security.checkRepeat(dir), o.PKI.checkRepeat(dir)); err != nil {
		return peer.Identity{}, err
	}
	if id.Phase == peer.PhaseInit {
		fmt.Fprintf(o.Out, "resuming the unfinished init of %s\n", id.Name)
	}
	return id, nil
}

// createIdentity runs the preflight checks, and then writes the CAs and the identity of the first peer.
func (o InitOptions) createIdentity(ctx context.Context, svc *service) (peer.Identity, error) {
	running, err := svc.active(ctx)
	if err != nil {
		return peer.Identity{}, err
	}
	if err := checkHost(o.Config, running, o.IgnoredChecks, o.Out); err != nil {
		return peer.Identity{}, err
	}
	id, report := o.plan(ctx)
	report.PrintAddress(o.Out)
	if err := o.IgnoredChecks.apply(report).Enforce(o.Out); err != nil {
		return id, err
	}
	return o.found(id.Name, netip.MustParseAddr(id.Address), id.Cluster)
}

func (o InitOptions) startCluster(ctx context.Context, svc *service, id peer.Identity) error {
	if err := removePendingCAKey(o.Config.StateDir); err != nil {
		return err
	}
	if err := svc.startPeer(ctx, o.Config, id, o.Out); err != nil {
		return err
	}
	if err := waitReady(ctx, o.Out, svc); err != nil {
		return err
	}
	if _, err := o.ensureAddressPool(ctx); err != nil {
		return err
	}
	return markMember(o.Config, id)
}

func (o InitOptions) ensureAddressPool(ctx context.Context) (created bool, err error) {
	if len(o.LoadBalancerAddresses) == 0 {
		return false, nil
	}
	return networksapi.NewClient(peer.NewAdmin(peer.AdminSocket)).EnsureDefaultAddressPool(ctx, o.LoadBalancerAddresses)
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
	c := o.Cluster.WithNetworks(n)
	c.NodePortRange = first(c.NodePortRange, peer.DefaultCluster().NodePortRange)
	return c, c.Validate(addr)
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
		return fixableError{fmt.Sprintf("this host was a peer (%s exists), but its identity is not in %s", kubeconfig, stateDir), "mount the disk that belongs there, and run `systemctl start controld`; only if that disk is lost, run `controld reset --yes` first"}
	}
	dir := pki.Dir(filepath.Join(stateDir, "pki"))
	if _, err := os.Lstat(dir.APIServer().Cert); err == nil { // an interrupted init leaves the CAs alone
		return fixableError{fmt.Sprintf("%s holds the keys of an earlier cluster, but no identity belongs to them", dir), "move it away if they are not needed, then run this again"}
	}
	return nil
}

// found writes the state of a new cluster's first peer; the identity comes last,
// so that an interrupted run leaves nothing that counts.
func (o InitOptions) found(name string, addr netip.Addr, cl peer.Cluster) (peer.Identity, error) {
	c := o.Config
	var id peer.Identity
	if ents, err := os.ReadDir(filepath.Join(c.StateDir, "raft")); err == nil && len(ents) > 0 {
		return id, fmt.Errorf("%s holds the data of an earlier cluster, but no identity belongs to it: move it away if it is not needed, then run this again", filepath.Join(c.StateDir, "raft"))
	}
	dir := pki.Dir(filepath.Join(c.StateDir, "pki"))
	if err := os.RemoveAll(string(dir)); err != nil { // of a run that was interrupted
		return id, fmt.Errorf("clear %s: %w", dir, err)
	}
	if err := os.RemoveAll(siteconfig.Dir(c.StateDir)); err != nil { // of an interrupted join or reset
		return id, err
	}
	g, err := o.PKI.firstGeneration(c.StateDir, time.Now())
	if err != nil {
		return id, err
	}
	if err := g.Bundle.Write(dir); err != nil {
		return id, err
	}
	if err := security.Save(c.StateDir, o.Security.settings()); err != nil {
		return id, err
	}
	rid, err := peer.NewID()
	if err != nil {
		return id, err
	}
	id = peer.Identity{ID: rid, Name: name, Address: addr.String(), First: true, Phase: peer.PhaseInit, Cluster: cl}
	if id.InitialKubernetesMinor, err = o.initialMinor(); err != nil {
		return id, err
	}
	return id, peer.WriteIdentity(c.StateDir, id)
}

// WriteAdminKubeconfig makes a kubeconfig for the operator on this host, towards
// the vip, or this peer where there is none.
func WriteAdminKubeconfig(c peer.Config, id peer.Identity) error {
	return kubeconfig.ForPeer(c, id).WriteAdmin(peer.AdminKubeconfig, time.Now())
}

// vipFree refuses an address that somebody has.
func vipFree(ctx context.Context, addr string) error {
	a, err := netip.ParseAddr(addr)
	if err != nil {
		return fmt.Errorf("vip: %w", err)
	}
	if err := addressmap.CheckAssignable(a); err != nil {
		return fixableError{"vip: " + err.Error(), "choose a free address of the network"}
	}
	if hasAddress(a) == nil {
		return fixableError{fmt.Sprintf("the virtual IP %s is in use by this host", addr), "remove it from its interface, or choose a free address of the network"}
	}
	owner, err := announce.Probe(ctx, a)
	if err != nil {
		return fmt.Errorf("check whether the virtual IP is free: %w", err)
	}
	if owner != nil {
		return fixableError{fmt.Sprintf("the virtual IP %s is in use by the machine with the MAC address %s", addr, owner), "choose a free address of the network"}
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
