//go:build system

package linearizability

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// dataLossFaults restart members with a missing or outdated Raft directory, as after a disk replacement, a failed mount
// or a restored copy. The raftfsm marker file next to the directory is either kept or removed.
var dataLossFaults = []fault{
	{"lost directory", 2, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.loseRaftDir(ctx, r, c.anyone(ctx, r), false)
	}},
	{"older directory", 2, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.loseRaftDir(ctx, r, c.anyone(ctx, r), true)
	}},
	{"two lost", 1, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.loseTwoRaftDirs(ctx, r)
	}},
}

// everyFault combines the basic faults and the data loss faults.
var everyFault = slices.Concat(faults, dataLossFaults)

func (m *member) dir() string { return m.dirs[len(m.dirs)-1] }

const raftDir = "member"

// awaitReplacements waits until every replacement member is a voter. Before that it has no log, so the loss of another
// member's directory would leave a majority without a log, from which Raft cannot recover. Call it with c.reconf held.
func (c *cluster) awaitReplacements(ctx context.Context) error {
	for _, m := range c.slots {
		if m.gen == 0 {
			continue
		}
		if err := c.awaitVoter(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// moveRaftDirAside moves the Raft directory of a stopped member to where the final checks read it. The caller holds
// m.mu.
func (m *member) moveRaftDirAside() (to string, err error) {
	to = fmt.Sprintf("%s.lost-%d", m.dir(), len(m.dirs))
	if err := os.MkdirAll(to, 0o700); err != nil {
		return "", err
	}
	m.dirs = slices.Insert(m.dirs, len(m.dirs)-1, to)
	return to, os.Rename(filepath.Join(m.dir(), raftDir), filepath.Join(to, raftDir))
}

// loseRaftDir restarts a member with an empty Raft directory or, if older is set, with a copy from before its last run.
func (c *cluster) loseRaftDir(ctx context.Context, r *rand.Rand, m *member, older bool) error {
	c.reconf.Lock() // one at a time, and none while members change
	defer c.reconf.Unlock()
	if err := c.awaitReplacements(ctx); err != nil {
		return err
	}
	gone, run := between(r, 0, time.Second), between(r, 300*time.Millisecond, 2*time.Second)
	unmarked := !older && r.IntN(2) == 0
	err := func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.proc.kill()
		copied := filepath.Join(m.dir(), "copy")
		if older {
			if err := os.CopyFS(copied, os.DirFS(filepath.Join(m.dir(), raftDir))); err != nil {
				return err
			}
			if err := c.start(m); err != nil {
				return err
			}
			hold(ctx, run)
			m.proc.kill()
		}
		if _, err := m.moveRaftDirAside(); err != nil {
			return err
		}
		hold(ctx, gone)
		if older {
			if err := os.Rename(copied, filepath.Join(m.dir(), raftDir)); err != nil {
				return err
			}
		}
		if unmarked {
			// Without the marker the member has no identity, so it gets it from the other members, as etcd does.
			marks, err := filepath.Glob(filepath.Join(m.dir(), raftDir+".mark*"))
			if err != nil {
				return err
			}
			for _, f := range marks {
				if err := os.Remove(f); err != nil {
					return err
				}
			}
			m.state = "existing"
		}
		return c.start(m)
	}()
	return errors.Join(err, c.awaitVoter(ctx, m))
}

// loseTwoRaftDirs restarts two members with empty directories, so that three members elect no leader. One then gets its
// directory back, as if its file system were mounted late.
func (c *cluster) loseTwoRaftDirs(ctx context.Context, r *rand.Rand) error {
	c.reconf.Lock()
	defer c.reconf.Unlock()
	stays := r.IntN(c.members)
	two := slices.Delete(slices.Clone(c.slots), stays, stays+1)[:2]
	if err := c.awaitReplacements(ctx); err != nil {
		return err
	}
	for _, m := range two {
		m.mu.Lock()
	}
	away := ""
	err := func() (err error) {
		for _, m := range two {
			m.proc.kill()
		}
		for _, m := range two {
			if away, err = m.moveRaftDirAside(); err != nil {
				return err
			}
			if err = c.start(m); err != nil {
				return err
			}
		}
		hold(ctx, between(r, time.Second, 3*time.Second))
		back := two[1]
		back.proc.kill()
		if err := os.RemoveAll(filepath.Join(back.dir(), raftDir)); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(away, raftDir), filepath.Join(back.dir(), raftDir)); err != nil {
			return err
		}
		return c.start(back)
	}()
	for _, m := range two {
		m.mu.Unlock()
	}
	for _, m := range two {
		err = errors.Join(err, c.awaitVoter(ctx, m))
	}
	return err
}

// awaitVoter waits until a member serves and votes again, regardless of other active faults.
func (c *cluster) awaitVoter(ctx context.Context, m *member) error {
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), 90*time.Second)
	defer cancel()
	err := poll(limited, func(ctx context.Context) error {
		cl, err := c.dial(m)
		if err != nil {
			return err
		}
		defer cl.Close()
		l, err := cl.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, o := range l.Members {
			if len(o.PeerURLs) == 1 && strings.HasSuffix(o.PeerURLs[0], m.proxied) && !o.IsLearner {
				return nil
			}
		}
		return errors.New("it does not vote")
	})
	if err != nil {
		return fmt.Errorf("member %s came back without its directory: %w", m.name(), err)
	}
	return nil
}
