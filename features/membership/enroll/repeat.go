package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// repeatTimeout is how long a repeated init or join waits for the existing peer to serve.
const repeatTimeout = 2 * time.Minute

// Outcome is the result of EnsureInitialized or EnsureJoined.
type Outcome struct {
	Identity peer.Identity
	// Enrolled is true if this call made the host a peer.
	Enrolled bool
	// Changed is also true if the host was a peer already, but a step was missing, such as starting its service.
	Changed bool
}

// mismatchError refuses a repeated init or join that asks for something other than what exists.
func mismatchError(id peer.Identity, differences ...string) error {
	if len(differences) == 0 {
		return nil
	}
	return fmt.Errorf("this host is the peer %s of a cluster already, but %s: `controld status` shows the cluster, and `controld reset --yes` deletes this host's copy of it",
		id.Name, strings.Join(differences, ", and "))
}

// difference describes a setting that was requested with a value other than the current one. An empty request matches.
func difference(setting, current, requested string) []string {
	currentIP, _ := netip.ParseAddr(current)
	if ip, err := netip.ParseAddr(requested); requested == "" || requested == current || err == nil && ip == currentIP {
		return nil
	}
	return []string{fmt.Sprintf("its %s is %s, not %s", setting, first(current, "unset"), requested)}
}

func peerDifferences(id peer.Identity, name, address string) []string {
	return append(difference("name", id.Name, name), difference("address", id.Address, address)...)
}

// checkRepeat returns an error unless the options describe the existing peer. It compares only the options that are set.
func (o InitOptions) checkRepeat(id peer.Identity) error {
	if id.Alone {
		return mismatchError(id, "it is running a test restore")
	}
	// A peer that joined may have replaced the first one. The virtual IP then shows that the same cluster is meant.
	if !id.First && (id.Phase != peer.PhaseMember || o.Cluster.VIP == "") {
		return mismatchError(id, "that cluster was not created on this host")
	}
	current, err := id.Cluster.Networks()
	if err != nil {
		return err
	}
	requested, err := networks.Parse(o.Cluster.ClusterCIDR, o.Cluster.ServiceCIDR)
	if err != nil {
		return err
	}
	requested.Pods = slices.DeleteFunc(requested.Pods, current.Pods.Covers) // The pod network may have been expanded since.
	differences := slices.Concat(peerDifferences(id, o.Name, first(o.Advertise, o.Config.AdvertiseAddress)),
		difference("virtual IP", id.Cluster.VIP, o.Cluster.VIP),
		difference("NodePort range", id.Cluster.NodePortRange, o.Cluster.NodePortRange),
		cidrDifference("pod CIDR", current.Pods, requested.Pods),
		cidrDifference("Service CIDR", current.Services, requested.Services))
	if o.DualStack && len(current.Pods) < 2 {
		differences = append(differences, "it is not dual-stack (`controld networks add` changes that)")
	}
	return errors.Join(mismatchError(id, differences...), o.checkLoadBalancerAddresses(id.Cluster))
}

// cidrDifference accepts additional current CIDRs, because a second IP family may have been added since the first run.
func cidrDifference(setting string, current, requested networks.Ranges) []string {
	if slices.ContainsFunc(requested, func(cidr netip.Prefix) bool { return !slices.Contains(current, cidr) }) {
		return difference(setting, current.String(), requested.String())
	}
	return nil
}

// checkRepeat returns an error unless the options describe the existing peer and its cluster. The token may have expired.
func (o JoinOptions) checkRepeat(ctx context.Context, id peer.Identity) error {
	if id.Alone {
		return mismatchError(id, "it is running a test restore")
	}
	token, host, err := parsePeerToken(o.Line)
	if err != nil {
		return err
	}
	trusted, err := trustedCAs(o.Config)
	if err != nil {
		return err
	}
	if token, err = jointoken.Resolve(ctx, token, host, trusted); err != nil {
		return err
	}
	if !slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool { return pki.HashCA(ca) == token.CAHash }) {
		return mismatchError(id, "the token belongs to another cluster or to a CA that this host does not have")
	}
	return mismatchError(id, peerDifferences(id, o.Name, first(o.Advertise, o.Config.AdvertiseAddress))...)
}

func trustedCAs(c peer.Config) ([]*x509.Certificate, error) {
	generations, err := pki.Dir(filepath.Join(c.StateDir, "pki")).Generations()
	if err != nil {
		return nil, err
	}
	var cas []*x509.Certificate
	for _, generation := range generations {
		ca, err := pki.ParseCert(generation.Bundle.CA.Cert)
		if err != nil {
			return nil, err
		}
		cas = append(cas, ca)
	}
	return cas, nil
}

// ensureServing completes a repeated init or join. It starts the service only if that is stopped, and succeeds only if the
// peer serves, so that a peer that was removed from its cluster does not pass for a member.
func ensureServing(ctx context.Context, c peer.Config, id peer.Identity, svc *service, out io.Writer) (Outcome, error) {
	if err := identityChecks(c, id).Err(); err != nil {
		return Outcome{}, err
	}
	running, err := svc.active(ctx)
	if err != nil {
		return Outcome{}, err
	}
	notServing := func(err error) error {
		return fmt.Errorf("this host is the peer %s of a cluster already, but does not serve; "+
			"if it was removed from that cluster, use `controld join --reset`: %w", id.Name, err)
	}
	if !running {
		if err := svc.start(ctx, out); err != nil { // The start of a removed peer fails.
			return Outcome{}, notServing(err)
		}
	}
	waitCtx, cancel := context.WithTimeout(ctx, repeatTimeout)
	defer cancel()
	if err := waitReady(waitCtx, out, svc); err != nil {
		return Outcome{}, notServing(err)
	}
	if _, err := os.Stat(peer.AdminKubeconfig); errors.Is(err, fs.ErrNotExist) {
		return Outcome{Identity: id, Changed: true}, WriteAdminKubeconfig(c, id)
	}
	return Outcome{Identity: id, Changed: !running}, nil
}
