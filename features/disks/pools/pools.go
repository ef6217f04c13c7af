// Package pools creates the storage backends for a host's configured pools and runs their periodic maintenance.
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

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/features/disks/lvm"
	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// Spec is the configuration of one pool.
type Spec struct {
	Name      string
	Directory string // defaults to Folder in the state directory
	// Group selects an LVM volume group instead of a directory. It is GROUP, or GROUP/POOL for a thin pool.
	Group string
	// OvercommitRatio is as in images.Config; it is for a directory only.
	OvercommitRatio int
}

const (
	// Folder is the subdirectory of the state directory that holds a pool with no configured directory.
	Folder = "disks"
	// Record is the file in the state directory that stores the ID of each directory pool.
	Record = "pools.json"
)

// Config holds the arguments of Open.
type Config struct {
	Host     string // the node's name
	Pools    []Spec
	StateDir string
	// Spare returns how many bytes must stay free on a file system of the given size that a pool shares with other
	// users.
	Spare func(size int64) int64
	// Others lists the directories of those users, in addition to the state directory.
	Others []string
	Log    *slog.Logger
}

// Open returns the backends by pool name. It does not access any disk: a pool whose disk is unavailable returns errors,
// and recovers when the disk is back.
func Open(c Config) map[string]disks.Backend {
	r := &poolIDStore{path: filepath.Join(c.StateDir, Record)}
	out := map[string]disks.Backend{}
	var before []poolDir
	for _, s := range c.Pools {
		if s.Group != "" {
			group, thin, _ := strings.Cut(s.Group, "/")
			pool := lvm.New(lvm.Config{Name: s.Name, Host: c.Host, Group: group, Thin: thin, Log: c.Log})
			for _, other := range c.Pools {
				if g, t, _ := strings.Cut(other.Group, "/"); g == group && t != thin {
					pool.ShareGroup(t)
				}
			}
			out[s.Name] = pool
			continue
		}
		dir, isDefault := s.Directory, s.Directory == ""
		if isDefault {
			dir = filepath.Join(c.StateDir, Folder)
		}
		others := slices.Clone(before)
		before = append(before, poolDir{s.Name, dir})
		out[s.Name] = images.New(images.Config{Name: s.Name, Dir: dir, MakeDir: isDefault, OvercommitRatio: s.OvercommitRatio, Log: c.Log,
			Known: func(id string) error {
				if err := checkDirNotShared(dir, others); err != nil {
					return err
				}
				return r.verifyOrRecordID(s.Name, dir, id)
			},
			Spare: func(size int64) int64 {
				if sharesFileSystem(dir, append(slices.Clone(c.Others), c.StateDir)) {
					return c.Spare(size)
				}
				return size / 100 // even a dedicated disk needs space for file system metadata
			}})
	}
	return out
}

// poolDir is the name and directory of a pool.
type poolDir struct{ pool, dir string }

// checkDirNotShared rejects a directory that another pool also uses, because both would promise the same space. A symlink
// or a mount can cause this at any time.
func checkDirNotShared(dir string, others []poolDir) error {
	own, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, o := range others {
		if i, err := os.Stat(o.dir); err == nil && os.SameFile(own, i) {
			return fmt.Errorf("%s is also the directory of pool %s (%s): give each pool its own directory under storage.pools in noded.yaml", dir, o.pool, o.dir)
		}
	}
	return nil
}

// sharesFileSystem reports whether dir is on the same file system as any of the other directories.
func sharesFileSystem(dir string, others []string) bool {
	var a, b syscall.Stat_t
	if syscall.Stat(dir, &a) != nil {
		return true
	}
	return slices.ContainsFunc(others, func(o string) bool { return syscall.Stat(o, &b) == nil && a.Dev == b.Dev })
}

// poolIDStore persists the ID of each pool, so that an empty mount point or a different disk is not mistaken for the pool.
type poolIDStore struct {
	path     string
	mu       sync.Mutex
	idByPool map[string]string // by pool name
}

func (r *poolIDStore) verifyOrRecordID(pool, dir, id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.idByPool == nil {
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
		r.idByPool = ids
	}
	recorded := r.idByPool[pool]
	switch {
	case id == recorded, recorded == "" && id == "":
		return nil
	case recorded != "" && id == "":
		return fmt.Errorf("%s no longer contains the pool: mount its disk there, or, to start with an empty pool, delete its line in %s and restart noded", dir, r.path)
	case recorded != "":
		return fmt.Errorf("%s contains another pool: mount the correct disk, or, to use this one, delete the pool's line in %s and restart noded", dir, r.path)
	}
	ids := maps.Clone(r.idByPool)
	ids[pool] = id
	b, err := json.MarshalIndent(ids, "", "  ")
	if err != nil {
		return err
	}
	if err := atomicfile.Write(r.path, strings.NewReader(string(b)+"\n"), 0o600); err != nil {
		return err
	}
	r.idByPool = ids
	return nil
}

// writeProtectionInterval is short, because a write to a sparse volume fails at once on a full disk.
const writeProtectionInterval = 5 * time.Second

// RunMaintenance calls Keep on every pool, immediately and then once a minute, until ctx is cancelled.
func RunMaintenance(ctx context.Context, all map[string]disks.Backend, log *slog.Logger) {
	for _, b := range all {
		if pool, ok := b.(*images.Pool); ok {
			go func() {
				for delay.Sleep(ctx, aligned.Shorten(writeProtectionInterval)) {
					_ = pool.ProtectWrites() // Keep reports a lasting error.
				}
			}()
		}
	}
	lastError := map[string]string{}
	for t := time.NewTicker(time.Minute); ; {
		for name, b := range all {
			err := b.Keep(ctx)
			if ctx.Err() != nil {
				t.Stop()
				return
			}
			message := ""
			if err != nil {
				message = err.Error()
			}
			if message != lastError[name] && message != "" {
				log.Warn("storage pool maintenance failed", "pool", name, "err", err)
			} else if message != lastError[name] {
				log.Info("storage pool recovered", "pool", name)
			}
			lastError[name] = message
		}
		select {
		case <-ctx.Done():
			t.Stop()
			return
		case <-t.C:
		}
	}
}
