package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A voter that restarts with an empty or stale directory must not help to elect a peer that lacks acknowledged writes.
// It waits for a peer with the full log, catches up, and then votes again.
func TestRejoin_StaleVoterCannotVote(t *testing.T) {
	t.Parallel()
	const writes = 3
	remove := func(t *testing.T, paths ...string) {
		t.Helper()
		for _, p := range paths {
			if err := os.RemoveAll(p); err != nil {
				t.Fatal(err)
			}
		}
	}
	restoreCopy := func(t *testing.T, b *peer, old string, mark bool) {
		t.Helper()
		remove(t, b.cfg.Dir)
		if err := os.CopyFS(b.cfg.Dir, os.DirFS(old)); err != nil {
			t.Fatal(err)
		}
		if mark {
			remove(t, b.cfg.Mark, b.cfg.Mark+secondCopy)
			if err := os.CopyFS(filepath.Dir(b.cfg.Mark), os.DirFS(old+"-mark")); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, tc := range []struct {
		name string
		// damage changes the directory of the stopped peer b. old is a copy from an earlier run, taken before the
		// writes. old-live is a copy taken while b ran, and old-mark has the watermark that belongs to old.
		damage   func(t *testing.T, b *peer, old string)
		detected bool // the peer detects the loss, alone or through another peer
	}{
		{"empty", func(t *testing.T, b *peer, _ string) { remove(t, b.cfg.Dir) }, true},
		{"empty, with the identity kept", func(t *testing.T, b *peer, _ string) {
			remove(t, filepath.Join(b.cfg.Dir, walDir), filepath.Join(b.cfg.Dir, snapshotDir), filepath.Join(b.cfg.Dir, voteFile), filepath.Join(b.cfg.Dir, voteFile+secondCopy), filepath.Join(b.cfg.Dir, boltFile))
		}, true},
		{"new disk with Config.Member set", func(t *testing.T, b *peer, _ string) {
			remove(t, b.cfg.Dir, b.cfg.Mark, b.cfg.Mark+secondCopy)
			b.cfg.Member = true
		}, true},
		{"a new disk", func(t *testing.T, b *peer, _ string) { remove(t, b.cfg.Dir, b.cfg.Mark, b.cfg.Mark+secondCopy) }, false},
		{"restored from a copy", func(t *testing.T, b *peer, old string) { restoreCopy(t, b, old, false) }, true},
		{"restored from a copy of the same run", func(t *testing.T, b *peer, old string) { restoreCopy(t, b, old+"-live", false) }, true},
		{"whole host rolled back to an earlier run", func(t *testing.T, b *peer, old string) { restoreCopy(t, b, old, true) }, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel() // The test mostly waits.
			c := newCluster(t, 3, func(c *Config) { c.HeartbeatTimeout = 300 * time.Millisecond })
			a, b, late := c.leader(), c.followers()[0], c.followers()[1]
			a.put(t, "before", "1")
			c.sameState()

			c.stop(b)
			copies := filepath.Join(c.dir, "copy")
			copyTo := func(to, from string) {
				t.Helper()
				if err := os.CopyFS(to, os.DirFS(from)); err != nil {
					t.Fatal(err)
				}
			}
			copyTo(copies, b.cfg.Dir)
			for _, f := range []string{b.cfg.Mark, b.cfg.Mark + secondCopy} {
				data, err := os.ReadFile(f)
				if err == nil {
					err = errors.Join(os.MkdirAll(copies+"-mark", 0o700), os.WriteFile(filepath.Join(copies+"-mark", filepath.Base(f)), data, 0o600))
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			c.start(b)
			b.put(t, "between", "1")
			c.sameState()
			copyTo(copies+"-live", b.cfg.Dir)

			c.stop(late)
			for i := range writes {
				a.put(t, fmt.Sprint("k", i), "1")
			}
			c.sameState()
			c.stop(a)
			c.stop(b)
			tc.damage(t, b, copies)

			// These two peers must not elect a leader.
			c.start(late)
			c.start(b)
			c.until("the restarted peer waits for admission", func() bool { s, _ := b.rejoin.currentState(); return s == stateNew || s == stateStale })
			if why := b.Status(c.ctx()).Behind; (why != "") != tc.detected {
				t.Errorf("got Behind %q, want non-empty: %t", why, tc.detected)
			}
			for end := time.Now().Add(5 * b.env.cfg.HeartbeatTimeout); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				if late.IsLeader() || b.IsLeader() {
					t.Fatal("a peer that lacks acknowledged writes became the leader")
				}
			}
			c.start(a)
			for _, p := range []*peer{b, late} {
				if err := p.ReadIndex(c.ctx()); err != nil {
					t.Fatal(err)
				}
				for i := range writes {
					if p.get(t, fmt.Sprint("k", i)) != "1" {
						t.Fatalf("the acknowledged key k%d is missing", i)
					}
				}
			}
			c.until("the restarted peer votes again", func() bool {
				for _, m := range c.leader().Members() {
					if !m.Voter {
						return false
					}
				}
				return b.Status(c.ctx()).Behind == ""
			})
			c.stop(c.leader())
			c.leader().put(t, "after", "1")
		})
	}
}

// The only member of a cluster has no peer to catch up from, so it continues with a stale directory.
func TestRejoin_SingleMemberContinues(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	p.put(t, "a", "1")
	c.stop(p)
	old := copyDir(t, p.cfg.Dir)
	c.start(p)
	p.put(t, "b", "1")
	c.stop(p)
	if err := os.RemoveAll(p.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(p.cfg.Dir, os.DirFS(old)); err != nil {
		t.Fatal(err)
	}
	c.start(p)
	p.put(t, "c", "1")
	if p.get(t, "a") != "1" || p.get(t, "b") != "" {
		t.Fatal("the store differs from the restored directory, want a=1 and no b")
	}
}

// An unmounted file system looks like an empty directory. Once it is mounted, the peer votes as before, even though
// there is no leader to readmit it.
func TestRejoin_VotesAgainAfterDirectoryIsRemounted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	l := c.leader()
	l.put(t, "a", "1")
	c.sameState()
	for _, p := range c.peers {
		c.stop(p)
	}
	var unmounted []*peer
	for _, p := range c.peers[:2] {
		if err := os.Rename(p.cfg.Dir, p.cfg.Dir+".away"); err != nil {
			t.Fatal(err)
		}
		unmounted = append(unmounted, p)
	}
	for _, p := range c.peers {
		c.start(p)
	}
	for _, p := range unmounted {
		c.until("the peer reports its empty directory", func() bool { return p.Status(c.ctx()).Behind != "" })
		c.stop(p)
		if err := errors.Join(os.RemoveAll(p.cfg.Dir), os.Rename(p.cfg.Dir+".away", p.cfg.Dir)); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range unmounted {
		c.start(p)
	}
	c.leader().put(t, "b", "1")
	if c.leader().get(t, "a") != "1" {
		t.Fatal("the earlier write is missing, want a=1")
	}
}

// After a restore, a peer with an empty directory still has the watermark of the old cluster. The terms and indexes in
// it say nothing about a voter of the restored cluster.
func TestRejoin_IgnoresProgressFromAnotherCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, func(c *Config) { c.HeartbeatTimeout = time.Second })
	voter, emptied := c.leader(), c.followers()[0]
	old := watermark{ID: emptied.id, Cluster: voter.ClusterID() + 1, Others: map[PeerID]peerProgress{voter.id: {Term: 100, LastTerm: 100, LastIndex: 1000}}}
	file := emptied.watermark.file
	c.stop(voter)
	c.stop(emptied)
	if err := errors.Join(os.RemoveAll(emptied.cfg.Dir), file.store(old)); err != nil {
		t.Fatal(err)
	}
	c.start(emptied)
	c.start(voter)
	c.until("the voter has asked the other peer", func() bool { s, _ := voter.rejoin.currentState(); return s != stateChecking })
	if state, reason := voter.rejoin.currentState(); state != stateActive {
		t.Errorf("got the state %d with the reason %q, want an active voter", state, reason)
	}
}
