package raftfsm

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/tripod-cluster/tripod/store"
)

// Offline is what the raft directory of a peer that does not run holds.
type Offline struct {
	ID      PeerID
	Cluster uint64 // 0: the peer never belonged to one
	// Term is the last one that the peer took part in. LastIndex and LastTerm are of
	// the last entry in its snapshot or log: of two peers, the one with the greater
	// LastTerm, or with the same one and the greater LastIndex, has everything that
	// the other one has.
	Term, LastIndex, LastTerm uint64
	// Members are the cluster's, Removed those that were removed; Replaced are the
	// clusters that this one took the place of, Expected the members of the last one
	// of them that are to come back.
	Members  []Member
	Removed  []PeerID
	Replaced []uint64
	Expected []Member
	// Agreed and Contains are as in NewCluster.
	Agreed   []uint64
	Contains []Contained
	// Store holds the state with every entry of the log applied, also with the last
	// ones, which may not have been committed.
	Store *store.Store
}

// ErrNoState means that a raft directory holds no state of any cluster.
var ErrNoState = errors.New("no cluster state found")

// ReadOffline reads the raft directory of a peer that does not run. It mends what a
// crash left behind, as a start of the peer would, and changes nothing else. Errors:
// ErrNoState; damage, by file and entry; another process uses the directory.
func ReadOffline(dir string, log *slog.Logger) (*Offline, error) {
	o, err := readOffline(dir, log)
	if err != nil {
		return nil, fmt.Errorf("read the raft directory %s: %w", dir, err)
	}
	return o, nil
}

func readOffline(dir string, log *slog.Logger) (o *Offline, err error) {
	id, err := readIdentity(dir)
	if err != nil {
		return nil, err
	}
	if id.ID == 0 {
		return nil, ErrNoState
	}
	storage, err := offlineStorage(dir, log)
	if err != nil {
		return nil, err
	}
	defer storage.closeFiles()
	if err := finishReplace(newOSFiles(), dir); err != nil {
		return nil, err
	}
	var failed error
	f := offlineFSM(storage.env.cfg.Store, id.ID, func(err error) { failed = err })
	stable, err := storage.openFiles(f)
	if err != nil {
		return nil, err
	}
	o = &Offline{ID: id.ID, Store: f.store}
	if o.Term, err = stable.GetUint64([]byte(keyCurrentTerm)); err != nil && err.Error() != errNotFound.Error() {
		return nil, fmt.Errorf("read the raft term: %w", err)
	}
	servers, err := storage.replay(o, &failed)
	if err != nil {
		return nil, err
	}
	if o.LastIndex == 0 {
		return nil, ErrNoState
	}
	o.Cluster, o.Replaced, o.Agreed, o.Contains = f.cluster, f.replaced, f.agreed, f.contains
	o.Removed = slices.Sorted(maps.Keys(f.removed))
	o.Expected = f.expected()
	for _, s := range servers {
		id, err := ParsePeerID(string(s.ID))
		if err != nil {
			continue
		}
		m := f.members[id]
		m.ID, m.PeerAddr, m.Voter = id, string(s.Address), s.Suffrage == raft.Voter
		o.Members = append(o.Members, m)
	}
	slices.SortFunc(o.Members, compareMembers)
	return o, nil
}

// offlineStorage locks the Raft directory of a stopped peer. The caller releases it with closeFiles.
func offlineStorage(dir string, log *slog.Logger) (*raftStorage, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	cfg := Config{Dir: dir, Name: "offline", ListenPeer: "127.0.0.1:0", AdvertisePeer: "127.0.0.1:1", Logger: log, Store: store.New(store.Options{}),
		TLS: func() (*tls.Config, *tls.Config, error) { return nil, nil, errors.ErrUnsupported }, OnFatal: func(error) {}}
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	storage := &raftStorage{env: &nodeEnv{cfg: cfg, log: cfg.Logger}, files: newOSFiles()}
	if err := storage.lock(); err != nil {
		return nil, err
	}
	return storage, nil
}

// offlineFSM is a state machine that nobody listens to.
func offlineFSM(s *store.Store, self PeerID, fatal func(error)) *fsm {
	f := newFSM(s, self, 0)
	f.resolve = func([]outcome) {}
	f.barrier = func(uint64) {}
	f.lease = func(store.LeaseChange) {}
	f.restored = func(*session) {}
	f.committed = func(uint64, uint64, []PeerID) {}
	f.fatal = fatal
	stopped := make(chan struct{})
	close(stopped)
	f.stop = stopped
	close(f.ready)
	return f
}

// replay applies the log behind the snapshot that was loaded, and returns the last raft
// configuration in them.
func (rs *raftStorage) replay(o *Offline, failed *error) ([]raft.Server, error) {
	var servers []raft.Server
	loaded, _ := rs.fsm.applied()
	snaps, err := rs.snaps.List()
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	for _, s := range snaps {
		if s.Index == loaded {
			o.LastIndex, o.LastTerm, servers = s.Index, s.Term, s.Configuration.Servers
			break
		}
	}
	first, err := rs.logs.FirstIndex()
	if err != nil {
		return nil, fmt.Errorf("read the raft log: %w", err)
	}
	last, err := rs.logs.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read the raft log: %w", err)
	}
	for i := max(first, o.LastIndex+1); last > 0 && i <= last; i++ {
		e := &raft.Log{}
		if err := rs.logs.GetLog(i, e); err != nil {
			return nil, fmt.Errorf("read entry %d of the raft log: %w", i, err)
		}
		switch e.Type {
		case raft.LogCommand:
			rs.fsm.ApplyBatch([]*raft.Log{e})
		case raft.LogConfiguration:
			servers = raft.DecodeConfiguration(e.Data).Servers
		}
		if *failed != nil {
			return nil, *failed
		}
		o.LastIndex, o.LastTerm = e.Index, e.Term
	}
	return servers, nil
}

// Successor is a cluster that takes the place of the one in o, without its members and
// its state. held says what the state is taken from: all of o (see Held), or a snapshot.
// agreed: the cluster in o agreed to it, by Node.Agree.
func (o *Offline) Successor(held Contained, agreed bool) NewCluster {
	c := NewCluster{Removed: o.Removed, Agreed: slices.Clone(o.Agreed)}
	if o.Cluster == 0 {
		return c
	}
	c.Replaced = append([]uint64{o.Cluster}, o.Replaced...)
	if agreed {
		c.Agreed = append(c.Agreed, o.Cluster)
	}
	if held.Cluster == o.Cluster { // every state of it contains what it began with
		c.Contains = slices.Clone(o.Contains)
	}
	if held.Cluster != 0 {
		c.Contains = append(c.Contains, held)
	}
	return c
}

// Held is the whole of o.
func (o *Offline) Held() Contained {
	return Contained{Cluster: o.Cluster, Term: o.LastTerm, Index: o.LastIndex}
}
