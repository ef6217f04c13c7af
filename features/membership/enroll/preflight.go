package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/controlplane/hostidentity"
)

var errNotRoot = errors.New("this needs access to controld's certificates and service: run it as root")

// fixableError is an error that keeps its advice separate, for preflight results.
type fixableError struct{ problem, fix string }

func (e fixableError) Error() string { return e.problem + ": " + e.fix }

// failedCheck turns an error into a result. It uses fix unless the error has its own.
func failedCheck(check health.Check, err error, fix string) health.Result {
	if fixable, ok := errors.AsType[fixableError](err); ok {
		return check.Fail(fixable.problem, fixable.fix)
	}
	return check.Fail(err.Error(), fix)
}

// resultError returns the error of a failed check, or nil.
func resultError(result health.Result) error {
	if result.Status != health.StatusFailed {
		return nil
	}
	return fixableError{result.Message, result.Fix}
}

// Preflight runs the checks of Init, or those of Join if joinLine (TOKEN@HOST) is not empty. On a peer, it checks the host
// against the peer's identity instead. It changes nothing.
func Preflight(ctx context.Context, o InitOptions, joinLine string) (health.Report, error) {
	if os.Geteuid() != 0 {
		return nil, errNotRoot
	}
	svc, err := openService(ctx)
	if err != nil {
		return nil, err
	}
	defer svc.close()
	running, err := svc.active(ctx)
	if err != nil {
		return nil, err
	}
	var report health.Report
	join := JoinOptions{Config: o.Config, Line: joinLine, Name: o.Name, Advertise: o.Advertise, CheckSettings: o.CheckSettings}
	switch id, err := peer.ReadIdentity(o.Config.StateDir); {
	case err == nil:
		if joinLine != "" { // A join refuses a peer of another cluster.
			if err := join.checkRepeat(ctx, id); err != nil {
				return nil, err
			}
		}
		report = append(identityChecks(o.Config, id), existingNetworksCheck(id), proxyCheck(id))
	case !errors.Is(err, peer.NoIdentity):
		return nil, err
	case joinLine == "":
		_, report = o.plan(ctx)
	default:
		_, report = join.plan(ctx, peer.Identity{})
	}
	return o.IgnoredChecks.apply(append(hostChecks(o.Config, running, health.PeerRequiredBytes), report...)), nil
}

// checkHost fails if the service could not start on this host, and prints the warnings.
func checkHost(c peer.Config, running bool, ignored IgnoredChecks, out io.Writer) error {
	if os.Geteuid() != 0 {
		return errNotRoot
	}
	return ignored.apply(hostChecks(c, running, health.PeerRequiredBytes)).Enforce(out)
}

// CheckJoinAfterReset is like CheckJoin, but first runs the host checks that a join would run after a reset.
func CheckJoinAfterReset(ctx context.Context, o JoinOptions) error {
	if err := CheckReset(); err != nil {
		return err
	}
	svc, err := openService(ctx)
	if err != nil {
		return err
	}
	defer svc.close()
	running, err := svc.active(ctx)
	if err != nil {
		return err
	}
	required := uint64(health.PeerRequiredBytes)
	_ = filepath.Walk(raftDir(o.Config), func(_ string, file fs.FileInfo, err error) error {
		if err == nil { // The reset frees this space.
			required -= min(required, uint64(file.Size()))
		}
		return nil
	})
	if err := o.IgnoredChecks.apply(hostChecks(o.Config, running, required)).Err(); err != nil {
		return err
	}
	return CheckJoin(ctx, o)
}

// hostChecks runs the checks that do not depend on a cluster.
func hostChecks(c peer.Config, running bool, requiredBytes uint64) health.Report {
	report := health.Report{
		preflight.Release(""),
		preflight.Clock(),
		preflight.DiskSpace("", c.StateDir, requiredBytes, health.PeerRecommendedBytes),
		preflight.FsyncLatency(health.CheckFsyncLatency, "", c.StateDir, health.PeerRecommendedFsync),
	}
	var others preflight.Distributions
	report = append(report, preflight.OrNoLeftovers(others.Units(), others.Files())...)
	if running { // our own service holds the ports
		return report
	}
	for _, p := range []struct {
		key, address string
		port         int
	}{{"apiPort", c.ListenAddress, c.APIPort}, {"etcdPort", c.EtcdAddress(), c.EtcdPort}, {"peerPort", c.PeerAddress(), c.PeerPort}} {
		if p.key == "etcdPort" && c.EtcdDisabled() {
			continue
		}
		result := health.CheckPort.Pass(fmt.Sprintf("port %d (%s) is free", p.port, p.key))
		if err := checkPort(p.address, p.port, p.key); err != nil {
			result = failedCheck(health.CheckPort, err, "")
		}
		report = append(report, result)
	}
	return report
}

func checkPort(host string, port int, key string) error {
	return resultError(preflight.Port(net.JoinHostPort(host, strconv.Itoa(port)), key+" in "+peer.DefaultConfigPath))
}

// chooseNameAndAddress returns an identity with only the name and address of a new peer. It is incomplete if a check failed.
func chooseNameAndAddress(c peer.Config, name, advertise, vip, remote string) (peer.Identity, health.Report) {
	name, err := c.NewPeerName(name)
	report := health.Report{health.CheckName.Pass("this peer will be named " + name)}
	if err != nil {
		report[0] = failedCheck(health.CheckName, err, "alternatively, rename the host with `hostnamectl`")
	}
	address, reason, err := chooseAddress(first(advertise, c.AdvertiseAddress), vip, remote)
	if err != nil {
		return peer.Identity{}, append(report, failedCheck(health.CheckAddress, err, "set --advertise to an address of this host"))
	}
	return peer.Identity{Name: name, Address: address.String()}, append(report,
		health.CheckAddress.Pass(fmt.Sprintf("this peer will use the address %s (%s)", address, reason)),
		preflight.MachineIdentity("", preflight.MachineID(""), c.StateDir, ""))
}

// identityChecks compares an existing peer's identity with this host.
func identityChecks(c peer.Config, id peer.Identity) health.Report {
	report := health.Report{hostidentity.Check(c.StateDir, id, preflight.MachineID(""))}
	switch {
	case report.Err() != nil: // on a clone, the advice below would remove the original
		return report
	case hostidentity.LacksAddress(id):
		return append(report, health.CheckAddress.Fail(fmt.Sprintf("this host no longer has %s, the address of the peer %s", id.Address, id.Name),
			"give it back, or run `controld readdress "+id.Address+"=NEW`; on a clone, only run `controld reset --yes`"))
	}
	return append(report, health.CheckAddress.Pass("this peer uses the address "+id.Address+" (chosen when it became a peer)"))
}

func networksCheck(cluster peer.Cluster, fix string) health.Result {
	n, err := cluster.Networks()
	if err != nil {
		return failedCheck(health.CheckNetworks, err, fix)
	}
	return preflight.Networks(n.All(), fix)
}

// existingNetworksCheck only warns, because the cluster's CIDRs cannot change any more, and a peer works as long as its own
// address is outside them. The cluster checks that address when the host joins.
func existingNetworksCheck(id peer.Identity) health.Result {
	return networksCheck(id.Cluster, "if this host needs that network, move it out of the cluster's pod and Service CIDRs").Tolerated()
}

// proxyCheck examines the operator's shell. controld itself never uses a proxy for addresses of the cluster.
func proxyCheck(id peer.Identity) health.Result {
	hosts := slices.DeleteFunc([]string{id.Cluster.VIP, id.Address}, func(host string) bool { return host == "" })
	return preflight.Proxy("kubectl in this shell", os.Environ(), hosts, "in the shell's environment")
}
