package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/store"
)

// After three restores in a row, the original state and both intermediate states are still on disk.
func TestArchive_KeepsEveryReplacedState(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	p.put(t, "k", "before the mishap")
	c.stop(p)
	first := c.offline(p)
	for _, v := range []string{"wrong", "wrong as well", "right"} {
		s := store.New(store.Options{})
		s.Apply(putReq("k", v))
		c.beginFrom(p, s, first) // Every snapshot names the first cluster.
	}
	archived, err := ListArchivedStates(p.cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]bool{}
	for _, a := range archived {
		dir := filepath.Join(t.TempDir(), "raft")
		if err := os.CopyFS(dir, os.DirFS(a.Path)); err != nil {
			t.Fatal(err)
		}
		if err := writeIdentity(newOSFiles(), dir, identity{ID: p.id}); err != nil {
			t.Fatal(err)
		}
		o, err := ReadOffline(dir, quiet(t))
		if err != nil {
			t.Fatal(err)
		}
		values[(&peer{store: o.Store}).get(t, "k")] = true
		if a.Bytes == 0 || a.Since.IsZero() {
			t.Errorf("got %+v, want a size and a time", a)
		}
	}
	if len(archived) != 3 || !values["before the mishap"] || !values["wrong"] || !values["wrong as well"] {
		t.Errorf("got values %v in %+v, want all three replaced states", values, archived)
	}
	if now := c.offline(p); (&peer{store: now.Store}).get(t, "k") != "right" {
		t.Error("the last restore did not take effect")
	}
}

// A restore on a peer without state creates no archive.
func TestArchive_SkipsEmptyState(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	c.stop(p)
	if err := os.RemoveAll(p.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	c.beginFrom(p, store.New(store.Options{}), nil)
	if archived, err := ListArchivedStates(p.cfg.Dir); err != nil || len(archived) != 0 {
		t.Errorf("got %+v, %v; want no archived state", archived, err)
	}
	c.start(p)
	c.until("the peer is the leader", p.IsLeader)
}

// The partial files of a restore that ran out of space or was killed are removed at the next start.
func TestOpen_RemovesUnfinishedRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	p.put(t, "k", "1")
	c.stop(p)
	next := filepath.Join(p.cfg.Dir, nextDir)
	if err := errors.Join(os.MkdirAll(next, 0o700), os.WriteFile(filepath.Join(next, "half"), []byte("of a snapshot"), 0o600)); err != nil {
		t.Fatal(err)
	}
	c.start(p)
	if exists(next) {
		t.Error("the unfinished state still exists, want it removed")
	}
	p.put(t, "k", "2")
}
