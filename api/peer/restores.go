package peer

import (
	"context"
	"errors"
	"io"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// PutAside is a data directory of this peer that a restore or recovery has replaced. It is kept until an operator
// deletes it.
type PutAside struct {
	Path  string    `json:"path"`
	Bytes int64     `json:"bytes"`
	Since time.Time `json:"since"`
}

// ConflictingCluster is the other side of a split brain: a running cluster with the same origin as this peer's, and the
// peer at which it was detected. One of the two must be abandoned; see Admin.Follow.
type ConflictingCluster struct {
	ClusterID string `json:"clusterID"`
	Peer      string `json:"peer"` // the name, or the ID if the name is unknown
	Address   string `json:"address"`
	// Replaces is true if the other cluster was restored or recovered to replace this peer's cluster.
	Replaces bool `json:"replaces,omitempty"`
	// Serves is true if the other cluster has a quorum. Takes is true if it would accept this peer.
	Serves bool `json:"serves,omitempty"`
	Takes  bool `json:"takes,omitempty"`
}

// Agree records the cluster's consent to being replaced by the cluster with the given ID; see raftfsm.Node.Agree.
func (a *Admin) Agree(ctx context.Context, clusterID string) error {
	return hostapi.Do(ctx, a, AgreeRoute, ClusterIDRequest{ClusterID: clusterID})
}

// Follow makes this peer leave its cluster and join a conflicting one. clusterID may be empty if there is only one. The
// peer restarts, possibly before it responds, so check its status for the result.
func (a *Admin) Follow(ctx context.Context, clusterID string) error {
	err := hostapi.Do(ctx, a, FollowRoute, ClusterIDRequest{ClusterID: clusterID})
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	return err
}
