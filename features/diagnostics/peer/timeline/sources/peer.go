package sources

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// Raft is what PeerWatcher needs from raftfsm.Node.
type Raft interface {
	Leader() (raftfsm.PeerID, uint64)
	LeaderChanged() <-chan struct{}
	Members() []raftfsm.Member
	ClusterID() uint64
}

// PeerWatcher records elections, restores, and a peer's starts and stops.
type PeerWatcher struct {
	Recorder *timeline.Recorder
	Raft     Raft
	Identity peer.Identity
	Version  string
	StateDir string
	Log      *slog.Logger
}

// runState is stored, so that the next run of controld can tell what has changed.
type runState struct {
	Release string `json:"release"`
	Address string `json:"address"`
	Cluster uint64 `json:"cluster,string"`
	Running bool   `json:"running"`
}

// Run records until ctx ends.
func (w PeerWatcher) Run(ctx context.Context) {
	previous := w.load()
	state := runState{Release: w.Version, Address: w.Identity.Address, Cluster: previous.Cluster, Running: true}
	w.recordStart(previous)
	w.save(state)
	var lastKey string
	for ctx.Err() == nil {
		changed := w.Raft.LeaderChanged()
		var retry <-chan time.Time
		if election, ok := w.election(); !ok {
			retry = time.After(250 * time.Millisecond) // The cluster ID and the peers' names arrive after the leader is known.
		} else if election.Key != lastKey {
			lastKey = election.Key
			if cluster := w.Raft.ClusterID(); cluster != state.Cluster {
				w.recordRestore(state.Cluster, cluster)
				state.Cluster = cluster
				w.save(state)
			}
			w.Recorder.Add(election)
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
	if cause := context.Cause(ctx); errors.Is(cause, context.Canceled) {
		w.Recorder.Record(timeline.KindPeer, w.object(), "controld stopped")
	} else {
		w.Recorder.Record(timeline.KindPeer, w.object(), "controld stopped: "+cause.Error())
	}
	state.Running = false
	w.save(state)
}

func (w PeerWatcher) object() string { return "peer " + w.Identity.Name }

func (w PeerWatcher) recordStart(previous runState) {
	if previous.Running {
		w.Recorder.RecordWarning(timeline.KindPeer, w.object(), "controld started with version "+w.Version+"; its previous run ended without a normal shutdown")
	} else {
		w.Recorder.Record(timeline.KindPeer, w.object(), "controld started with version "+w.Version)
	}
	if previous.Release != "" && previous.Release != w.Version {
		w.Recorder.Record(timeline.KindUpgrade, w.object(), "The version of controld changed from "+previous.Release+" to "+w.Version)
	}
	if previous.Address != "" && previous.Address != w.Identity.Address {
		w.Recorder.Record(timeline.KindAddress, w.object(), "The peer's address changed from "+previous.Address+" to "+w.Identity.Address)
	}
}

func (w PeerWatcher) recordRestore(previous, cluster uint64) {
	if previous != 0 {
		name := snapshot.ClusterName(cluster)
		w.Recorder.Add(timeline.Entry{Kind: timeline.KindRestore, Object: "cluster", Key: name,
			Message: "After a restore or recovery, cluster " + name + " replaced cluster " + snapshot.ClusterName(previous)})
	}
}

func (w PeerWatcher) election() (timeline.Entry, bool) {
	leader, term := w.Raft.Leader()
	cluster := w.Raft.ClusterID()
	for _, member := range w.Raft.Members() {
		if member.ID == leader && member.Name != "" && cluster != 0 {
			return timeline.Entry{
				Kind: timeline.KindElection, Object: "peer " + member.Name, Key: fmt.Sprintf("%x/%s/%d", cluster, leader, term),
				Message: fmt.Sprintf("%s is the leader in term %d", member.Name, term),
			}, true
		}
	}
	return timeline.Entry{}, false
}

func (w PeerWatcher) statePath() string {
	return filepath.Join(w.StateDir, timeline.FormatDir, "last-run.json")
}

// load treats a missing or damaged file like a first start.
func (w PeerWatcher) load() runState {
	var state runState
	if content, err := os.ReadFile(w.statePath()); err != nil || json.Unmarshal(content, &state) != nil {
		return runState{}
	}
	return state
}

func (w PeerWatcher) save(state runState) {
	content, err := json.Marshal(state)
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(w.statePath()), 0o700)); err == nil {
		err = atomicfile.Write(w.statePath(), bytes.NewReader(content), 0o600)
	}
	if err != nil {
		w.Log.Warn("cannot save this run's state for the timeline", "error", err)
	}
}
