package objects

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Budget limits the memory of cached representations. When it is full, nothing more is cached and nothing is evicted,
// because with eviction a list that is larger than the budget would never get a cache hit. A periodic sweep frees
// unused entries.
type Budget struct {
	limitBytes  int64
	idleTimeout time.Duration

	mu             sync.Mutex
	usedBytes      atomic.Int64 // changed under mu
	pinnedBytes    atomic.Int64 // the part of usedBytes that no sweep frees; changed under mu
	cachedVersions map[*version]struct{}
	sweepScheduled bool // a sweep timer is running
}

// NewBudget returns a budget of limit bytes. An entry is freed after it has been idle for one to two times the duration
// unused.
func NewBudget(limit int64, unused time.Duration) *Budget {
	return &Budget{limitBytes: limit, idleTimeout: unused, cachedVersions: map[*version]struct{}{}}
}

// Spent returns the size of the cached representations, in bytes.
func (b *Budget) Spent() int64 { return b.usedBytes.Load() }

// cacheEntryOverhead is the size of a cache entry without its content, in bytes.
const cacheEntryOverhead = 256

// cache caches f, which takes size bytes, on v if the budget allows it.
func (b *Budget) cache(v *version, f *representation, size int) { b.add(v, f, size, whileUsed) }

// cacheHistory is like cache, but for a superseded version. It uses only the first half of the budget, so that a stream
// of writes cannot displace current objects.
func (b *Budget) cacheHistory(v *version, f *representation, size int) {
	if b.Spent()+int64(size+cacheEntryOverhead) <= b.limitBytes/2 {
		b.add(v, f, size, inHistory)
	}
}

// retention says for how long a representation is cached.
type retention int

const (
	whileUsed    retention = iota // until it is idle or its version is superseded
	whileCurrent                  // until its version is superseded
	inHistory                     // until it is idle; its version is already superseded
)

func (b *Budget) add(v *version, f *representation, size int, keep retention) {
	cost := int64(size + cacheEntryOverhead)
	if f.owner == nil || b.Spent()+cost > b.limitBytes { // lock-free fast path for the items of a list that exceeds the budget
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Spent()+cost > b.limitBytes || !v.addCached(f, cost, keep) {
		return
	}
	b.usedBytes.Add(cost)
	b.cachedVersions[v] = struct{}{}
	if !b.sweepScheduled {
		b.sweepScheduled = true
		time.AfterFunc(b.idleTimeout, b.sweepIdleEntries)
	}
}

// canPin reports whether size more bytes can be pinned. Pinned entries may use half of the budget.
func (b *Budget) canPin(size int) bool {
	cost := int64(size + cacheEntryOverhead)
	return b.pinnedBytes.Load()+cost <= b.limitBytes/2 && b.Spent()+cost <= b.limitBytes
}

// pin is like cache, but f stays until the version is superseded, even if it is not used.
func (b *Budget) pin(v *version, f *representation, size int) {
	if !b.canPin(size) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if cost := int64(size + cacheEntryOverhead); b.canPin(size) && v.addCached(f, cost, whileCurrent) {
		b.usedBytes.Add(cost)
		b.pinnedBytes.Add(cost)
	}
}

// addCached adds f to the version's cache, unless the version already has it or keep does not apply to the version.
func (v *version) addCached(f *representation, cost int64, keep retention) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.superseded != (keep == inHistory) || findByName(v.cached, f.name) != nil {
		return false
	}
	cached := &representation{name: f.name, bytes: f.bytes, object: f.object, chargedBytes: cost, pinned: keep == whileCurrent}
	cached.usedSinceSweep.Store(true)
	v.cached = append(v.cached, cached)
	return true
}

// release frees the cached representations of v and marks v as superseded.
func (b *Budget) release(v *version) {
	v.mu.Lock()
	cached := v.cached
	v.superseded, v.cached = true, nil
	v.mu.Unlock()
	if len(cached) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range cached {
		b.usedBytes.Add(-f.chargedBytes)
		if f.pinned {
			b.pinnedBytes.Add(-f.chargedBytes)
		}
	}
	delete(b.cachedVersions, v)
}

func (b *Budget) sweepIdleEntries() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for v := range b.cachedVersions {
		sweepAgain := false
		v.mu.Lock()
		v.cached = slices.DeleteFunc(v.cached, func(f *representation) bool {
			if f.pinned || f.usedSinceSweep.Swap(false) {
				sweepAgain = sweepAgain || !f.pinned
				return false
			}
			b.usedBytes.Add(-f.chargedBytes)
			return true
		})
		v.mu.Unlock()
		if !sweepAgain {
			delete(b.cachedVersions, v)
		}
	}
	if b.sweepScheduled = len(b.cachedVersions) > 0; b.sweepScheduled {
		time.AfterFunc(b.idleTimeout, b.sweepIdleEntries)
	}
}
