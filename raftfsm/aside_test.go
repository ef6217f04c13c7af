package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/store"
)

// The wrong snapshot was restored, so another one is, twice: what was there before the
// first restore is still there, and so is what came in between.
func TestEveryReplacedStateIsKept(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	p.put(t, "k", "before the mishap")
	c.stop(p)
	first := c.offline(p)
	for _, v := range []string{"wrong", "wrong as well", "right"} {
		s := store.New(store.Options{})
		s.Apply(putReq("k", v))
		c.beginFrom(p, s, first) // each time it is the first cluster that the snapshot names
	}
	aside, err := PutAside(p.cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	held := map[string]bool{}
	for _, a := range aside {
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
		held[(&peer{store: o.Store}).get(t, "k")] = true
		if a.Bytes == 0 || a.Since.IsZero() {
			t.Errorf("%+v", a)
		}
	}
	if len(aside) != 3 || !held["before the mishap"] || !held["wrong"] || !held["wrong as well"] {
		t.Errorf("kept: %v, in %+v", held, aside)
	}
	if now := c.offline(p); (&peer{store: now.Store}).get(t, "k") != "right" {
		t.Error("the last restore did not take effect")
	}
}

// A peer that had nothing leaves nothing aside.
func TestNothingIsNotPutAside(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	c.stop(p)
	if err := os.RemoveAll(p.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	c.beginFrom(p, store.New(store.Options{}), nil)
	if aside, err := PutAside(p.cfg.Dir); err != nil || len(aside) != 0 {
		t.Errorf("%+v, %v", aside, err)
	}
	c.start(p)
	c.until("it leads", p.IsLeader)
}

// A restore that found too little space, or was killed, leaves nothing that takes the space from then on.
func TestAnUnfinishedStateIsRemoved(t *testing.T) {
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
		t.Error("it is still there")
	}
	p.put(t, "k", "2")
}
