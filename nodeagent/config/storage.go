package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"

	kjson "sigs.k8s.io/json"

	"github.com/tripod-cluster/tripod/api/disks"
)

// Storage configures dynamic provisioning of local volumes.
type Storage struct {
	Pools Pools `json:"pools"` // an empty list disables dynamic provisioning
}

// Pools lists the storage pools of a host.
type Pools []Pool

// Pool is a storage pool, which appears in the cluster as a StorageClass.
type Pool struct {
	Name string `json:"name"`
	// Directory holds the volumes. The default is the directory "disks" in StateDir.
	Directory string `json:"directory"`
	// VolumeGroup is an LVM volume group to use instead of a directory: GROUP, or GROUP/POOL for a thin pool.
	VolumeGroup string `json:"volumeGroup"`
	// OvercommitRatio, if above 1, makes a directory's new volumes sparse: their sizes may add up to that
	// many times its disk space. 0 and 1 reserve each volume's size.
	OvercommitRatio int `json:"overcommitRatio"`
}

// UnmarshalJSON replaces the default pools instead of merging with them. A null value, as when all entries are
// commented out, keeps the default. [] means no pools.
func (p *Pools) UnmarshalJSON(b []byte) error {
	if string(b) == "null" {
		return nil
	}
	out := []Pool{}
	strict, err := kjson.UnmarshalStrict(b, &out)
	if err := errors.Join(append(strict, err)...); err != nil {
		return fmt.Errorf("storage.pools: %w", err)
	}
	*p = out
	return nil
}

const maxOvercommitRatio = 1000

var volumeGroupPattern = regexp.MustCompile(`^[A-Za-z0-9+_.][-A-Za-z0-9+_.]*(/[A-Za-z0-9+_.][-A-Za-z0-9+_.]*)?$`)

func (s Storage) validate(bad func(key, format string, args ...any)) {
	names, dirs := map[string]bool{}, map[string]bool{}
	for _, p := range s.Pools {
		if err := disks.CheckPool(p.Name); err != nil {
			bad("storage.pools", "%w", err)
		}
		if names[p.Name] {
			bad("storage.pools", "two pools have the name %q", p.Name)
		}
		if p.OvercommitRatio < 0 || p.OvercommitRatio > maxOvercommitRatio {
			bad("storage.pools", "pool %s: overcommitRatio %d is not from 1 (no overcommit) to %d", p.Name, p.OvercommitRatio, maxOvercommitRatio)
		} else if p.OvercommitRatio > 1 && p.VolumeGroup != "" {
			bad("storage.pools", "pool %s: overcommitRatio is for a directory; remove it from a pool in a volumeGroup", p.Name)
		}
		dir := p.Directory
		switch {
		case p.VolumeGroup != "" && dir != "":
			bad("storage.pools", "pool %s has a directory and a volumeGroup: set only one of them", p.Name)
		case p.VolumeGroup != "":
			if dir = p.VolumeGroup; !volumeGroupPattern.MatchString(dir) {
				bad("storage.pools", "pool %s: volumeGroup %q is not GROUP, or GROUP/POOL for a thin pool in it", p.Name, dir)
			}
		case dir != "":
			if !filepath.IsAbs(dir) {
				bad("storage.pools", "pool %s: the directory %q does not begin with /", p.Name, dir)
			}
			dir = filepath.Clean(dir)
		}
		if dirs[dir] {
			bad("storage.pools", "pool %s: another pool has its directory or volume group", p.Name)
		}
		names[p.Name], dirs[dir] = true, true
	}
}
