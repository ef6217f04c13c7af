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

// Members whose raft directory is gone or older when they come back: a new disk, an unmounted file system, a copy put
// back. What is beside the directory stays (raftfsm's mark), or goes with it.
var losses = []fault{
	{"lost directory", 2, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.lose(ctx, r, c.anyone(ctx, r), false)
	}},
	{"older directory", 2, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.lose(ctx, r, c.anyone(ctx, r), true)
	}},
	{"two lost", 1, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.loseTwo(ctx, r)
	}},
}

// everyFault is those of faults as well.
var everyFault = slices.Concat(faults, losses)

func (m *member) dir() string { return m.dirs[len(m.dirs)-1] }

const raftDir = "member"

// awaitRaftDir waits until the member has a Raft directory to lose. A member that has just replaced another one creates
// it only after it has reached the cluster.
func (m *member) awaitRaftDir(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 90*time.Second)
	defer cancel()
	return poll(ctx, func(context.Context) error {
		m.mu.Lock()
		defer m.mu.Unlock()
		_, err := os.Stat(filepath.Join(m.dir(), raftDir))
		return err
	})
}

// putAway takes the raft directory of a member that does not run away; it is read at the end. Called with m.mu held.
func (m *member) putAway() (to string, err error) {
	to = fmt.Sprintf("%s.lost-%d", m.dir(), len(m.dirs))
	if err := os.MkdirAll(to, 0o700); err != nil {
		return "", err
	}
	m.dirs = slices.Insert(m.dirs, len(m.dirs)-1, to)
	return to, os.Rename(filepath.Join(m.dir(), raftDir), filepath.Join(to, raftDir))
}

// lose has a member come back with an empty directory, or with one from before its last run.
func (c *cluster) lose(ctx context.Context, r *rand.Rand, m *member, older bool) error {
	c.reconf.Lock() // one at a time, and none while members change
	defer c.reconf.Unlock()
	if err := m.awaitRaftDir(ctx); err != nil {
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
		if _, err := m.putAway(); err != nil {
			return err
		}
		hold(ctx, gone)
		if older {
			if err := os.Rename(copied, filepath.Join(m.dir(), raftDir)); err != nil {
				return err
			}
		}
		if unmarked {
			// Nothing is left that says who it was: as an etcd that comes back so, it asks the others.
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
	return errors.Join(err, c.votes(ctx, m))
}

// loseTwo has two members come back with empty directories. Nobody can lead then; one gets its own back, as when its
// file system is mounted after all.
func (c *cluster) loseTwo(ctx context.Context, r *rand.Rand) error {
	c.reconf.Lock()
	defer c.reconf.Unlock()
	stays := r.IntN(members)
	two := slices.Delete(slices.Clone(c.slots[:]), stays, stays+1)
	for _, m := range two {
		if err := m.awaitRaftDir(ctx); err != nil {
			return err
		}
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
			if away, err = m.putAway(); err != nil {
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
		err = errors.Join(err, c.votes(ctx, m))
	}
	return err
}

// votes returns when a member serves and votes again, whatever else is broken meanwhile.
func (c *cluster) votes(ctx context.Context, m *member) error {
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
