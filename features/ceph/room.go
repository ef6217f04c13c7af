package ceph

import (
	"context"
	"errors"
	"fmt"
)

// keptFree is the share of the disks, and of a pool's quota, that a migration and the trash leave free. Ceph warns at 15%.
const keptFree = 0.2

var errNoRoom = errors.New("there is too little free space in Ceph")

// checkRoom returns errNoRoom unless a pool can take some more bytes without coming close to full.
func (c Client) checkRoom(ctx context.Context, pool string, bytes int64) error {
	room, err := c.Room(ctx, pool)
	if err != nil {
		return err
	}
	if room <= bytes {
		return fmt.Errorf("%w to copy the volume and keep %.0f%% of the pool %s free: add disks, or delete data", errNoRoom, 100*keptFree, pool)
	}
	return nil
}

// DataPool returns the pool in which the file system stores files by default.
func (f FileSystem) DataPool(ctx context.Context) (string, error) {
	all, err := query[[]struct {
		Name      string
		DataPools []string `json:"data_pools"`
	}](ctx, f.Client, "ceph", "fs", "ls")
	if err != nil {
		return "", fmt.Errorf("list Ceph's file systems: %w", err)
	}
	for _, listed := range all {
		if listed.Name == f.Name && len(listed.DataPools) > 0 {
			return listed.DataPools[0], nil
		}
	}
	return "", fmt.Errorf("the file system %s has no data pool", f.Name)
}

// Room returns how many more bytes a pool can take without coming close to full. It is negative beyond that point.
func (c Client) Room(ctx context.Context, pool string) (int64, error) {
	usage, err := query[struct {
		Stats struct {
			Total float64 `json:"total_bytes"`
			Free  float64 `json:"total_avail_bytes"`
		}
		Pools []struct {
			Name  string
			Stats struct {
				Stored float64
				// Available is what the pool can store until its fullest disk is full.
				Available float64 `json:"max_avail"`
				Quota     float64 `json:"quota_bytes"`
			}
		}
	}](ctx, c, "ceph", "df", "detail")
	if err != nil {
		return 0, fmt.Errorf("read Ceph's free space: %w", err)
	}
	if usage.Stats.Total == 0 {
		return 0, errors.New("read Ceph's free space: its manager has no statistics yet")
	}
	for _, p := range usage.Pools {
		if p.Name != pool {
			continue
		}
		room := p.Stats.Available * (usage.Stats.Free - keptFree*usage.Stats.Total) / max(usage.Stats.Free, 1)
		room = min(room, p.Stats.Available-keptFree*(p.Stats.Available+p.Stats.Stored))
		if p.Stats.Quota > 0 {
			room = min(room, (1-keptFree)*p.Stats.Quota-p.Stats.Stored)
		}
		return int64(room), nil
	}
	return 0, fmt.Errorf("read Ceph's free space: it does not list the pool %s", pool)
}
