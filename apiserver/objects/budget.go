package objects

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Budget bounds the memory of the forms that are kept. When it is spent, no more are kept: were older ones to give way, a
// list that is larger than the budget would never find one of its own. Forms that are not used any more make room.
type Budget struct {
	limit  int64
	unused time.Duration

	mu      sync.Mutex
	spent   atomic.Int64 // changed under mu
	pinned  atomic.Int64 // the part of spent that no sweep frees; changed under mu
	holders map[*version]struct{}
	due     bool // a sweep will come
}

// NewBudget allows so many bytes. A form goes when it has not been used for between once and twice the time.
func NewBudget(limit int64, unused time.Duration) *Budget {
	return &Budget{limit: limit, unused: unused, holders: map[*version]struct{}{}}
}

// Spent is what the kept forms take, in bytes.
func (b *Budget) Spent() int64 { return b.spent.Load() }

// overhead is what a kept form takes beside its content.
const overhead = 256

// keep has v keep f, which takes so many bytes, if there is room.
func (b *Budget) keep(v *version, f *form, size int) {
	cost := int64(size + overhead)
	if f.in == nil || b.Spent()+cost > b.limit { // each item of a list beyond the budget comes here, and needs no lock
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Spent()+cost > b.limit || !v.hold(f, cost, false) {
		return
	}
	b.spent.Add(cost)
	b.holders[v] = struct{}{}
	if !b.due {
		b.due = true
		time.AfterFunc(b.unused, b.sweep)
	}
}

// canPin tells whether pin has room for so many bytes. Pinned forms may take half of the budget.
func (b *Budget) canPin(size int) bool {
	cost := int64(size + overhead)
	return b.pinned.Load()+cost <= b.limit/2 && b.Spent()+cost <= b.limit
}

// pin is like keep, but f stays until the version passes, even if it is not used.
func (b *Budget) pin(v *version, f *form, size int) {
	if !b.canPin(size) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if cost := int64(size + overhead); b.canPin(size) && v.hold(f, cost, true) {
		b.spent.Add(cost)
		b.pinned.Add(cost)
	}
}

// hold keeps f, unless the version has passed or has it already.
func (v *version) hold(f *form, cost int64, pinned bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.passed || named(v.kept, f.name) != nil {
		return false
	}
	kept := &form{name: f.name, bytes: f.bytes, object: f.object, cost: cost, pinned: pinned}
	kept.used.Store(true)
	v.kept = append(v.kept, kept)
	return true
}

// release ends the keeping of v's forms, for good.
func (b *Budget) release(v *version) {
	v.mu.Lock()
	kept := v.kept
	v.passed, v.kept = true, nil
	v.mu.Unlock()
	if len(kept) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range kept {
		b.spent.Add(-f.cost)
		if f.pinned {
			b.pinned.Add(-f.cost)
		}
	}
	delete(b.holders, v)
}

func (b *Budget) sweep() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for v := range b.holders {
		paid := false
		v.mu.Lock()
		v.kept = slices.DeleteFunc(v.kept, func(f *form) bool {
			if f.pinned || f.used.Swap(false) {
				paid = paid || !f.pinned
				return false
			}
			b.spent.Add(-f.cost)
			return true
		})
		v.mu.Unlock()
		if !paid {
			delete(b.holders, v)
		}
	}
	if b.due = len(b.holders) > 0; b.due {
		time.AfterFunc(b.unused, b.sweep)
	}
}
