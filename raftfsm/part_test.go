package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A voter that returns with less than it had helps nobody to win who lacks what was acknowledged: not with an empty
// directory, nor with an older one. It waits for one that has it all, learns from that one, and votes again.
func TestVoterWithoutItsLogElectsNobody(t *testing.T) {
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
	putBack := func(t *testing.T, b *peer, old string, mark bool) {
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
	for _, scene := range []struct {
		name string
		// harm does it to the directory of b, which is stopped. old is a copy from before the writes, of an earlier run;
		// old-live one that was made while b ran, and old-mark has the mark of the first.
		harm  func(t *testing.T, b *peer, old string)
		known bool // the peer can tell by itself, or is told
	}{
		{"empty", func(t *testing.T, b *peer, _ string) { remove(t, b.cfg.Dir) }, true},
		{"empty, with the identity kept", func(t *testing.T, b *peer, _ string) {
			remove(t, filepath.Join(b.cfg.Dir, walDir), filepath.Join(b.cfg.Dir, snapshotDir), filepath.Join(b.cfg.Dir, voteFile), filepath.Join(b.cfg.Dir, voteFile+secondCopy), filepath.Join(b.cfg.Dir, boltFile))
		}, true},
		{"a new disk, with what says that it was a member", func(t *testing.T, b *peer, _ string) {
			remove(t, b.cfg.Dir, b.cfg.Mark, b.cfg.Mark+secondCopy)
			b.cfg.Member = true
		}, true},
		{"a new disk", func(t *testing.T, b *peer, _ string) { remove(t, b.cfg.Dir, b.cfg.Mark, b.cfg.Mark+secondCopy) }, false},
		{"put back from a copy", func(t *testing.T, b *peer, old string) { putBack(t, b, old, false) }, true},
		{"put back from a copy of the same run", func(t *testing.T, b *peer, old string) { putBack(t, b, old+"-live", false) }, true},
		{"the whole host set back to an earlier run", func(t *testing.T, b *peer, old string) { putBack(t, b, old, true) }, true},
	} {
		t.Run(scene.name, func(t *testing.T) {
			t.Parallel() // mostly waiting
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
			scene.harm(t, b, copies)

			// The two that are left must wait.
			c.start(late)
			c.start(b)
			c.until("the returned peer stands apart", func() bool { s, _ := b.part.now(); return s == fresh || s == behind })
			if why := b.Status(c.ctx()).Behind; (why != "") != scene.known {
				t.Errorf("it says %q", why)
			}
			for end := time.Now().Add(5 * b.Node.cfg.HeartbeatTimeout); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				if late.IsLeader() || b.IsLeader() {
					t.Fatal("a peer leads without what was acknowledged")
				}
			}
			c.start(a)
			for _, p := range []*peer{b, late} {
				if err := p.ReadIndex(c.ctx()); err != nil {
					t.Fatal(err)
				}
				for i := range writes {
					if p.get(t, fmt.Sprint("k", i)) != "1" {
						t.Fatalf("k%d is gone", i)
					}
				}
			}
			c.until("the returned peer votes again", func() bool {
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

// The only peer of a cluster has nobody to learn from: it goes on with what is there.
func TestOnlyPeerGoesOnWithAnOlderDirectory(t *testing.T) {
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
		t.Fatal("it does not hold what the directory has")
	}
}

// A file system that was not mounted leaves an empty directory. With the right one back the peer votes as before, though
// nobody leads who could take it in.
func TestRightDirectoryIsBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	l := c.leader()
	l.put(t, "a", "1")
	c.sameState()
	for _, p := range c.peers {
		c.stop(p)
	}
	var away []*peer
	for _, p := range c.peers[:2] {
		if err := os.Rename(p.cfg.Dir, p.cfg.Dir+".away"); err != nil {
			t.Fatal(err)
		}
		away = append(away, p)
	}
	for _, p := range c.peers {
		c.start(p)
	}
	for _, p := range away {
		c.until("it says that its directory is empty", func() bool { return p.Status(c.ctx()).Behind != "" })
		c.stop(p)
		if err := errors.Join(os.RemoveAll(p.cfg.Dir), os.Rename(p.cfg.Dir+".away", p.cfg.Dir)); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range away {
		c.start(p)
	}
	c.leader().put(t, "b", "1")
	if c.leader().get(t, "a") != "1" {
		t.Fatal("what was written is gone")
	}
}
