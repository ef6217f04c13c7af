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

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// restores adds to a status what restores have left on this host, and which clusters of
// the same origin live.
func (p *Peer) restores(s *peer.Status) {
	for _, r := range p.node.Rivals() {
		host, _, err := net.SplitHostPort(r.Address)
		if err != nil {
			host = r.Address
		}
		name := r.Name
		if name == "" {
			name = r.Peer.String()
		}
		s.Rivals = append(s.Rivals, peer.Rival{ClusterID: fmt.Sprintf("%016x", r.Cluster), Peer: name, Address: host, Replaces: r.Replaces, Serves: r.Serves, Takes: r.Takes})
	}
	s.Alone = p.id.Alone
	s.StepsBack, _ = p.node.StepsBack()
	aside, err := raftfsm.PutAside(filepath.Join(p.cfg.StateDir, "raft"))
	if err != nil {
		p.log.Warn("replaced states are missing in the status", "error", err)
	}
	for _, a := range aside {
		s.PutAside = append(s.PutAside, peer.PutAside{Path: a.Path, Bytes: a.Bytes, Since: a.Since})
	}
}

// stepsBack says why this peer does not serve although its cluster could: another one of its
// origin lives, and nodes and clients would go to and fro between the two. It is empty where
// nothing is in the way.
func (p *Peer) stepsBack() string {
	back, looked := p.node.StepsBack()
	switch {
	case back:
		return "an operator: another cluster of this one's origin serves; `controld status` says what to do"
	case !looked:
		return "an answer of the peers of the cluster that was replaced"
	}
	return ""
}

var errStepsBack = errors.New("another cluster of this one's origin lives, and has for longer: this peer stops serving; `controld status` says what to do")

// yield ends this process when it has to step back. Started again, it waits.
func (p *Peer) yield(ctx context.Context) error {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		p.mu.Lock()
		serves := p.api != nil
		p.mu.Unlock()
		if back, _ := p.node.StepsBack(); back && serves {
			return errStepsBack
		}
	}
}

// handleRestores serves what restores ask of a running peer.
func (p *Peer) handleRestores(mux *http.ServeMux) {
	with := func(do func(context.Context, uint64) error) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			var q struct{ ClusterID string }
			err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&q)
			var id uint64
			if s := strings.TrimSpace(q.ClusterID); err == nil && s != "" {
				id, err = strconv.ParseUint(s, 16, 64)
			}
			if err != nil {
				peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("%q is no cluster ID: `controld status` shows them, 16 hex digits each", q.ClusterID))
				return
			}
			answer(w, struct{}{}, do(r.Context(), id))
		}
	}
	mux.HandleFunc("POST /v1/agree", with(p.node.Agree))
	mux.HandleFunc("POST /v1/follow", with(func(_ context.Context, id uint64) error { return p.node.Follow(id) }))
}
