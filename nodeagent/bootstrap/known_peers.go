package bootstrap

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

const knownPeerTimeout = 3 * time.Second

// checkKnownPeers fails if a node that has joined reaches the cluster only at the token's address, as after a restore on a
// new host. The Node would still look Ready, although noded cannot renew its Lease.
func (j *joiner) checkKnownPeers(ctx context.Context) error {
	set, err := peers.Open(j.paths.Peers())
	if err != nil {
		return err
	}
	known := set.Candidates()
	answers := func(address string) bool {
		conn, err := (&net.Dialer{Timeout: knownPeerTimeout}).DialContext(ctx, "tcp", address)
		return err == nil && conn.Close() == nil
	}
	if slices.Contains(known, j.set.Current()) || slices.ContainsFunc(known, answers) {
		return nil
	}
	return fmt.Errorf("none of the peers that this node knows answers (%s), but %s does: run the same command with --force to connect the node to it",
		strings.Join(known, ", "), j.Server)
}
