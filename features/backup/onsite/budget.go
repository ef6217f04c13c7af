package onsite

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

// Budget is the primary copy, limited to the size that both hosts allow. The volumes get nine tenths of that, so that a
// set can still be finished when they have used up their part.
type Budget struct {
	sitebackup.ObjectStore
	limit int64
	// host is the one that sets the limit.
	host string
	// IsLasting is set if a peer that already has a copy sets the limit. Only such a limit is worth giving up sets for.
	IsLasting bool

	mu   sync.Mutex
	used int64
	// offered has the size of the packs that were offered for each repository, including the refused ones.
	offered map[string]int64
}

// NewBudget takes copies that were measured. second may be nil.
func NewBudget(primary, second *Copy) *Budget {
	tighter := primary
	if second != nil && second.Limit() < primary.Limit() {
		tighter = second
	}
	return &Budget{
		ObjectStore: primary.Store, limit: tighter.Limit(), host: tighter.Name, used: primary.Bytes, offered: map[string]int64{},
		IsLasting: tighter.exists() && !tighter.IsWorker,
	}
}

func (b *Budget) volumeLimit() int64 { return b.limit - b.limit/10 }

// Room returns the space that is left for the volumes, and all the space that they have.
func (b *Budget) Room() (left, total int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.volumeLimit() - b.used, b.volumeLimit()
}

// Describe says where the limit comes from.
func (b *Budget) Describe() string {
	return fmt.Sprintf("the backups may use only %s on %s", disks.Bytes(b.limit), b.host)
}

// TakeOffered returns the size of the packs that each repository has tried to add since the last call.
func (b *Budget) TakeOffered() map[string]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	offered := b.offered
	b.offered = map[string]int64{}
	return offered
}

func (b *Budget) charge(name string, size int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if destination.IsPack(name) {
		_, repository := classify(name)
		b.offered[repository] += size
		if b.used+size > b.limit || b.used+size > b.volumeLimit() && !catalog.IsSite(repository) {
			return fmt.Errorf("%w: %s", sitebackup.ErrFull, b.Describe())
		}
	}
	b.used += size
	return nil
}

func (b *Budget) refund(size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= size
}

// Put refuses only packs, because a prune must write other objects before it frees any space.
func (b *Budget) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if err := b.charge(name, size); err != nil {
		return err
	}
	err := b.ObjectStore.Put(ctx, name, r, size)
	if err != nil {
		b.refund(size)
	}
	return err
}

// Delete returns the object's space to the budget.
func (b *Budget) Delete(ctx context.Context, name string) error {
	object, statErr := b.Stat(ctx, name)
	err := b.ObjectStore.Delete(ctx, name)
	if err == nil && statErr == nil {
		b.refund(object.Bytes)
	}
	return err
}
