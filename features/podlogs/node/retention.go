package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// maxRuns bounds the memory, the inodes and the time to load.
	maxRuns       = 10000
	sweepInterval = 10 * time.Minute
	// sweepPause lets one sweep follow many removals.
	sweepPause = time.Second
	// One call of Release removes at most about this much.
	releaseBytes, releaseRuns = 16 << 20, 200
)

// maintain applies the limits until ctx ends.
func (a *Archive) maintain(ctx context.Context) {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	defer a.saveClock()
	for {
		a.sweep()
		if !delay.Sleep(ctx, sweepPause) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-a.runAdded:
		case <-ticker.C:
			a.saveClock()
		}
	}
}

func (a *Archive) saveClock() {
	a.mu.Lock()
	isEmpty := len(a.runs) == 0
	a.mu.Unlock()
	if isEmpty {
		return
	}
	if err := writeRecord(filepath.Join(a.dir, ageFile), ageRecord{Format: format, Age: a.clock.now()}); err != nil {
		a.cfg.Log.Warn("cannot save the age of the logs of ended containers", "err", err)
	}
}

func (a *Archive) sweep() {
	expiry := a.clock.now() - a.cfg.MaxAge
	a.remove(func(runs []*run) (victims []*run) {
		var others []*run
		for _, r := range runs {
			if r.record.Archived <= expiry {
				victims = append(victims, r)
			} else {
				others = append(others, r)
			}
		}
		return append(victims, selectVictims(others, a.cfg.MaxBytes, maxRuns)...)
	})
	a.saveRecords()
}

// saveRecords writes the records that are not durable yet, also those for which a full disk had no room.
func (a *Archive) saveRecords() {
	a.mu.Lock()
	unsaved := slices.DeleteFunc(slices.Collect(maps.Values(a.pods)), func(p *pod) bool { return !p.isIdentityUnsaved })
	unsynced := slices.DeleteFunc(slices.Clone(a.runs), func(r *run) bool { return r.synced })
	a.mu.Unlock()
	var firstErr error
	for _, p := range unsaved {
		err := a.saveIdentity(p)
		firstErr = cmp.Or(firstErr, err)
	}
	for _, r := range unsynced {
		err := a.sync(r)
		firstErr = cmp.Or(firstErr, err)
	}
	if firstErr != nil {
		a.cfg.Log.Warn("cannot save the namespaces and exit codes of containers, so a restart can lose them; retrying", "err", firstErr)
	}
}

// sync makes the record of a run durable, unless the run has been removed.
func (a *Archive) sync(r *run) error {
	a.maintenance.Lock()
	defer a.maintenance.Unlock()
	a.mu.Lock()
	isKept := slices.Contains(r.pod.runs, r)
	r.synced = true
	a.mu.Unlock()
	if !isKept {
		return nil
	}
	err := writeRecord(filepath.Join(r.dir, exitFile), r.record)
	a.mu.Lock()
	defer a.mu.Unlock()
	r.synced = r.synced && err == nil
	return err
}

func sameDevice(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev == y.Dev
}

func totalBytes(runs []*run) (total int64) {
	for _, r := range runs {
		total += r.bytes
	}
	return total
}

// BytesOn returns the space that the archived logs occupy on the file system of dir.
func (a *Archive) BytesOn(dir string) uint64 {
	if !sameDevice(a.dir, dir) {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return uint64(totalBytes(a.runs))
}

// Release removes some logs if they are on the file system of dir, and returns their bytes. Zero means that there are none.
func (a *Archive) Release(dir string) uint64 {
	if a.BytesOn(dir) == 0 {
		return 0
	}
	freed := a.remove(func(runs []*run) []*run {
		victims := selectVictims(runs, totalBytes(runs)-releaseBytes, len(runs))
		return victims[:min(len(victims), releaseRuns)]
	})
	if freed > 0 {
		a.cfg.Log.Info("removed logs of ended containers, because the disk is filling up", "bytes", freed)
	}
	return uint64(freed)
}

// selectVictims returns the runs that must go for the others to be within the limits. It always takes the oldest run of
// the namespace that has the most, so a namespace loses nothing while it is within an equal share.
func selectVictims(runs []*run, maxBytes int64, maxCount int) (victims []*run) {
	type share struct {
		runs  []*run
		bytes int64
	}
	var shares []*share
	var total int64
	byNamespace := map[string]*share{}
	for _, r := range runs {
		s := byNamespace[r.pod.ref.Namespace]
		if s == nil {
			s = &share{}
			byNamespace[r.pod.ref.Namespace], shares = s, append(shares, s)
		}
		s.runs, s.bytes, total = append(s.runs, r), s.bytes+r.bytes, total+r.bytes
	}
	for count := len(runs); count > 0 && (total > maxBytes || count > maxCount); count-- {
		largest := shares[0]
		for _, s := range shares {
			if total > maxBytes && s.bytes > largest.bytes || total <= maxBytes && len(s.runs) > len(largest.runs) {
				largest = s
			}
		}
		r := largest.runs[0]
		largest.runs, largest.bytes, total = largest.runs[1:], largest.bytes-r.bytes, total-r.bytes
		victims = append(victims, r)
	}
	return victims
}

// remove deletes the chosen runs, and the ended pods that have none left. It returns the bytes of those runs.
func (a *Archive) remove(choose func(oldestFirst []*run) []*run) (freed int64) {
	a.maintenance.Lock()
	defer a.maintenance.Unlock()
	a.mu.Lock()
	victims := map[*run]bool{}
	for _, r := range choose(a.runs) {
		victims[r], freed = true, freed+r.bytes
	}
	isVictim := func(r *run) bool { return victims[r] }
	a.runs = slices.DeleteFunc(a.runs, isVictim)
	var dirs []string
	for r := range victims {
		dirs = append(dirs, r.dir)
	}
	for uid, p := range a.pods {
		if p.runs = slices.DeleteFunc(p.runs, isVictim); !p.living && len(p.runs) == 0 {
			delete(a.pods, uid)
			dirs = append(dirs, a.podDir(p))
		}
	}
	a.mu.Unlock()
	var errs []error
	for _, dir := range dirs {
		errs = append(errs, os.RemoveAll(dir))
	}
	if err := errors.Join(errs...); err != nil {
		a.cfg.Log.Warn("cannot remove the logs of ended containers", "err", err)
	}
	return freed
}
