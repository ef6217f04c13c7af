package controlplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// addRestoreStatus adds to s any split brain, and the data directories that restores have set aside on this host.
func (p *Peer) addRestoreStatus(s *peer.Status) {
	for _, r := range p.node.ConflictingClusters() {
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
	s.Alone = p.id.Alone
	s.StepsBack, _ = p.node.MustYield()
	aside, err := raftfsm.ListArchivedStates(filepath.Join(p.cfg.StateDir, "raft"))
	if err != nil {
		p.log.Warn("cannot list the data directories that were set aside", "error", err)
	}
	for _, a := range aside {
		s.PutAside = append(s.PutAside, peer.PutAside{Path: a.Path, Bytes: a.Bytes, Since: a.Since})
	}
}

var errSplitBrain = errors.New("split brain: an older copy of this cluster is running, so this peer stops serving; `controld status` says what to do")

// stopOnSplitBrain returns errSplitBrain, which stops the process, when this peer must stop serving in favor of another cluster.
// After the restart the peer waits for an operator.
func (p *Peer) stopOnSplitBrain(ctx context.Context) error {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		serves := p.api.Server() != nil
		if back, _ := p.node.MustYield(); back && serves {
			return errSplitBrain
		}
	}
}

// registerRestoreRoutes registers the admin routes that `controld snapshot restore` and `controld follow` call.
func (p *Peer) registerRestoreRoutes(mux *http.ServeMux) {
	with := func(do func(context.Context, uint64) error) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			var q struct{ ClusterID string }
			err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&q)
			var id uint64
			if s := strings.TrimSpace(q.ClusterID); err == nil && s != "" {
				id, err = strconv.ParseUint(s, 16, 64)
			}
			if err != nil {
				peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("%q is not a cluster ID of 16 hex digits: `controld status` shows the IDs", q.ClusterID))
				return
			}
			peerhttp.Reply(w, struct{}{}, do(r.Context(), id))
		}
	}
	mux.HandleFunc("POST /v1/agree", with(p.node.Agree))
	mux.HandleFunc("POST /v1/follow", with(func(_ context.Context, id uint64) error { return p.node.Follow(id) }))
}
