package peer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// switchPrefix has a key for each volume that may be between the two renames of its migration.
	switchPrefix = "/tripod/storage/switches/"
	// switchesFile lists those volumes in each peer's state directory, and exists only if there is one. apt's downgrade check
	// reads it, because that must work while controld is stopped.
	switchesFile       = "ceph-switches"
	guardTimeout       = 20 * time.Second
	guardRetryInterval = 5 * time.Second
)

// rollbackGuard keeps the peers from returning to 0.2.0 while a volume may have no directory, which that release cannot repair.
type rollbackGuard struct {
	*feature.Peer
	// fileMu keeps an older list from replacing a newer one.
	fileMu sync.Mutex
}

func (g *rollbackGuard) volumes() ([]string, error) {
	all, err := records.List[bool](g.Records, switchPrefix)
	return slices.Sorted(maps.Keys(all)), err
}

// hold returns when this peer refuses a rollback. The others follow as they apply the write.
func (g *rollbackGuard) hold(ctx context.Context, volume string) error {
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	if err := g.Records.Write(ctx, map[string]any{switchPrefix + volume: true}); err != nil {
		return fmt.Errorf("record the switch of the volume %s: %w", volume, err)
	}
	return g.syncFile(ctx)
}

// release ends a volume's hold after settle has succeeded. It fails if another leader has renewed the hold meanwhile.
func (g *rollbackGuard) release(ctx context.Context, volume string, settle func() error) error {
	version, err := g.Records.Get(switchPrefix+volume, nil)
	if err != nil || version.Revision == 0 {
		return err
	}
	if err := settle(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	if err := g.Records.Write(ctx, map[string]any{version.Key: nil}, version); err != nil {
		return fmt.Errorf("record the end of the switch of the volume %s: %w", volume, err)
	}
	return nil
}

// releaseAll is for a cluster that no longer uses the volumes.
func (g *rollbackGuard) releaseAll(ctx context.Context) error {
	volumes, err := g.volumes()
	if err != nil {
		return err
	}
	for _, volume := range volumes {
		if err := g.release(ctx, volume, func() error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// run keeps the file current until ctx ends.
func (g *rollbackGuard) run(ctx context.Context) error {
	update := func() error { return g.syncFile(ctx) }
	delay.Follow(ctx, g.Records.Changes(ctx, switchPrefix), guardRetryInterval, update, func(err error, failures int) {
		if failures == 3 {
			g.Log.Warn("cannot update the list of shared volumes that prevent a rollback; retrying", "err", err)
		}
	})
	return nil
}

func (g *rollbackGuard) syncFile(ctx context.Context) error {
	g.fileMu.Lock()
	defer g.fileMu.Unlock()
	path := filepath.Join(g.Config.StateDir, switchesFile)
	volumes, err := g.volumes()
	if err != nil {
		return err
	}
	if len(volumes) > 0 {
		return atomicfile.Write(path, strings.NewReader(strings.Join(volumes, "\n")+"\n"), 0o600)
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// A peer that has just started may not have applied the hold again.
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	if err := g.Records.ReadIndex(ctx); err != nil {
		return err
	}
	if volumes, err := g.volumes(); err != nil || len(volumes) > 0 {
		return err
	}
	return os.Remove(path)
}
