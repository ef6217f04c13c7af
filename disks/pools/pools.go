// Package pools opens the pools of a host as its configuration names them, and looks after them.
package pools

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/images"
	"github.com/tripod-cluster/tripod/disks/lvm"
	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// Spec is what an operator says of a pool.
type Spec struct {
	Name      string
	Directory string // empty: Folder in the state directory
	// Group is a volume group of LVM in place of a directory: GROUP, or GROUP/POOL for a thin pool in it.
	Group string
	// OvercommitRatio is as in images.Config; it is for a directory only.
	OvercommitRatio int
}

const (
	// Folder holds a pool without a directory, in the state directory.
	Folder = "disks"
	// Record is the file in the state directory that says which pool was in which directory.
	Record = "pools.json"
)

// Config is what pools are opened with.
type Config struct {
	Host     string // the node's name
	Pools    []Spec
	StateDir string
	// Spare is how much room must be left on a file system of that size which others need too.
	Spare func(size int64) int64
	// Others are directories of those who do, beside the state directory.
	Others []string
	Log    *slog.Logger
}

// Open makes the pools' backends, by name. It looks at no disk: a pool whose disk is away
// says so when it is asked for something, and works when the disk is back.
func Open(c Config) map[string]disks.Backend {
	r := &record{path: filepath.Join(c.StateDir, Record)}
	out := map[string]disks.Backend{}
	var before []place
	for _, s := range c.Pools {
		if s.Group != "" {
			group, thin, _ := strings.Cut(s.Group, "/")
			pool := lvm.New(lvm.Config{Name: s.Name, Host: c.Host, Group: group, Thin: thin})
			for _, other := range c.Pools {
				if g, t, _ := strings.Cut(other.Group, "/"); g == group && t != thin {
					pool.ShareGroup(t)
				}
			}
			out[s.Name] = pool
			continue
		}
		dir, own := s.Directory, s.Directory == ""
		if own {
			dir = filepath.Join(c.StateDir, Folder)
		}
		others := slices.Clone(before)
		before = append(before, place{s.Name, dir})
		out[s.Name] = images.New(images.Config{Name: s.Name, Dir: dir, MakeDir: own, OvercommitRatio: s.OvercommitRatio, Log: c.Log,
			Known: func(id string) error {
				if err := apart(dir, others); err != nil {
					return err
				}
				return r.check(s.Name, dir, id)
			},
			Spare: func(size int64) int64 {
				if shared(dir, append(slices.Clone(c.Others), c.StateDir)) {
					return c.Spare(size)
				}
				return size / 100 // a disk of its own is full, too, when there is no room for what the file system notes
			}})
	}
	return out
}

// place is the directory of a pool.
type place struct{ pool, dir string }

// apart refuses a directory that is another pool's too: both would promise the same room. A link or
// a mount may lead there, also later.
func apart(dir string, others []place) error {
	own, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, o := range others {
		if i, err := os.Stat(o.dir); err == nil && os.SameFile(own, i) {
			return fmt.Errorf("%s is the directory of pool %s as well, %s: give each a directory of its own by storage.pools in noded.yaml", dir, o.pool, o.dir)
		}
	}
	return nil
}

// shared says whether a directory is on the disk of others.
func shared(dir string, others []string) bool {
	var a, b syscall.Stat_t
	if syscall.Stat(dir, &a) != nil {
		return true
	}
	return slices.ContainsFunc(others, func(o string) bool { return syscall.Stat(o, &b) == nil && a.Dev == b.Dev })
}

// record remembers which pool is in which directory, so that an empty directory in which the
// disk is not mounted, or another disk, is not taken for it.
type record struct {
	path string
	mu   sync.Mutex
	ids  map[string]string // by name of the pool
}

func (r *record) check(pool, dir, id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ids == nil {
		b, err := os.ReadFile(r.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		ids := map[string]string{}
		if err == nil {
			if err := json.Unmarshal(b, &ids); err != nil {
				return fmt.Errorf("%s is damaged: %w: delete it when the disks of all pools are mounted", r.path, err)
			}
		}
		r.ids = ids
	}
	was := r.ids[pool]
	switch {
	case id == was, was == "" && id == "":
		return nil
	case was != "" && id == "":
		return fmt.Errorf("%s is not what it was: mount its disk there, or, if the pool shall begin anew, delete its line in %s and restart noded", dir, r.path)
	case was != "":
		return fmt.Errorf("%s has the disk of another pool: mount the right one, or, if this shall be it, delete the pool's line in %s and restart noded", dir, r.path)
	}
	ids := maps.Clone(r.ids)
	ids[pool] = id
	b, err := json.MarshalIndent(ids, "", "  ")
	if err != nil {
		return err
	}
	if err := atomicfile.Write(r.path, strings.NewReader(string(b)+"\n"), 0o600); err != nil {
		return err
	}
	r.ids = ids
	return nil
}

// Keep looks after the pools until ctx ends: at once, and each minute.
func Keep(ctx context.Context, all map[string]disks.Backend, log *slog.Logger) {
	said := map[string]string{}
	for t := time.NewTicker(time.Minute); ; {
		for name, b := range all {
			err := b.Keep(ctx)
			if ctx.Err() != nil {
				t.Stop()
				return
			}
			now := ""
			if err != nil {
				now = err.Error()
			}
			if now != said[name] && now != "" {
				log.Warn("a pool of volumes has a problem", "pool", name, "err", err)
			} else if now != said[name] {
				log.Info("a pool of volumes is well again", "pool", name)
			}
			said[name] = now
		}
		select {
		case <-ctx.Done():
			t.Stop()
			return
		case <-t.C:
		}
	}
}
