// Package splitbrain handles a restored cluster that runs beside the cluster that it replaces.
package splitbrain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// Feature detects a split brain, and serves the operator's choice between the clusters.
func Feature(p *feature.Peer) feature.Feature {
	return feature.Feature{
		Tasks:  []feature.Task{{Name: "cluster check", Run: func(ctx context.Context) error { return stopOnSplitBrain(ctx, p) }}},
		Status: func(s *peer.Status) { addRestoreStatus(p, s) },
		Routes: []hostapi.Handler{
			hostapi.Handle(peer.AgreeRoute, withClusterID(p.Raft.Agree)),
			hostapi.Handle(peer.FollowRoute, withClusterID(func(_ context.Context, id uint64) error { return p.Raft.Follow(id) })),
		},
	}
}

// addRestoreStatus adds to s any split brain, and the data directories that restores have set aside on this host.
func addRestoreStatus(p *feature.Peer, s *peer.Status) {
	for _, r := range p.Raft.ConflictingClusters() {
		host, _, err := net.SplitHostPort(r.Address)
		if err != nil {
			host = r.Address
		}
		name := r.Name
		if name == "" {
			name = r.Peer.String()
		}
		s.Rivals = append(s.Rivals, peer.ConflictingCluster{ClusterID: fmt.Sprintf("%016x", r.Cluster), Peer: name, Address: host, Replaces: r.Replaces, Serves: r.Serves, Takes: r.Takes})
	}
	s.StepsBack, _ = p.Raft.MustYield()
	aside, err := raftfsm.ListArchivedStates(filepath.Join(p.Config.StateDir, "raft"))
	if err != nil {
		p.Log.Warn("cannot list the data directories that were set aside", "error", err)
	}
	for _, a := range aside {
		s.PutAside = append(s.PutAside, peer.PutAside{Path: a.Path, Bytes: a.Bytes, Since: a.Since})
	}
}

var errSplitBrain = errors.New("split brain: an older copy of this cluster is running, so this peer stops serving; `controld status` says what to do")

// stopOnSplitBrain returns errSplitBrain, which stops the process, when this peer must stop serving in favor of another cluster.
// After the restart the peer waits for an operator.
func stopOnSplitBrain(ctx context.Context, p *feature.Peer) error {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		serves := p.API.Published()
		if back, _ := p.Raft.MustYield(); back && serves {
			return errSplitBrain
		}
	}
}

// withClusterID parses the ID in a request for apply. An empty ID is 0.
func withClusterID(apply func(context.Context, uint64) error) func(context.Context, peer.ClusterIDRequest) (hostapi.None, error) {
	return hostapi.NoResponse(func(ctx context.Context, q peer.ClusterIDRequest) error {
		id, err := strconv.ParseUint(cmp.Or(strings.TrimSpace(q.ClusterID), "0"), 16, 64)
		if err != nil {
			return hostapi.WithStatus(http.StatusBadRequest, fmt.Errorf("%q is not a cluster ID of 16 hex digits: `controld status` shows the IDs", q.ClusterID))
		}
		return apply(ctx, id)
	})
}
