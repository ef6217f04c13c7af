package supply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// freeShare is the reciprocal of the part of each peer's capacity, and of its disk, that garbage collection keeps free.
	freeShare = 5
	// searchTimeout bounds a search of all stored objects.
	searchTimeout = 10 * time.Minute
	// sweepTimeout is how long an addition waits for Run to delete the blobs of collected items.
	sweepTimeout = 10 * time.Second
)

// shortfall returns how many bytes the fullest peer lacks of its free share. A peer that does not answer asks for none.
func shortfall(peers []BlobStoreStatus) (bytes int64) {
	for _, p := range peers {
		if p.Error != "" {
			continue
		}
		bytes = max(bytes, (p.Used+p.Room)/freeShare-p.Room)
		// By default, a node on the same disk evicts pods below 15% free, and keeps up to 5% more free of volumes. Reserve
		// is added so that the supply gives way first.
		if p.DiskSize > 0 {
			bytes = max(bytes, p.DiskSize/freeShare+Reserve-p.DiskFree)
		}
	}
	return bytes
}

// A spaceRequest asks garbage collection for some bytes.
type spaceRequest struct {
	bytes int64
	// offered has the blobs of the addition that needs the space. They stay, so their removal would free nothing. If it is not
	// nil, nothing is removed unless that frees enough.
	offered map[digest.Digest]int64
}

// expiredItems returns the items that may be removed: the longest idle first, and among those the oldest.
func expiredItems(c *Catalog, g ownershipGraph, idle map[string]Idle, retained map[string]string, keep int) (keys []string) {
	for key, i := range c.Items {
		if counter := idle[key]; counter.Serial == i.Serial && counter.Hours > keep && retained[key] == "" && len(g.ownersByDependent[key]) == 0 {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b string) int {
		return cmp.Or(cmp.Compare(idle[b].Hours, idle[a].Hours), cmp.Compare(c.Items[a].Serial, c.Items[b].Serial), cmp.Compare(a, b))
	})
	return keys
}

// planReclaim returns the expired items whose removal frees the requested space. Attachments and the children of an index
// are removed with the last image that they belong to.
func planReclaim(c *Catalog, idle map[string]Idle, needs Needs, keep int, request spaceRequest) []string {
	g := newOwnershipGraph(c.Items)
	retained := c.retainedItems(g, c.usersByNeededItem(g, needs))
	users := map[digest.Digest]int{}
	for _, i := range c.Items {
		for d := range i.Blobs {
			users[d]++
		}
	}
	removed, freed := map[string]bool{}, int64(0)
	for _, key := range expiredItems(c, g, idle, retained, keep) {
		if freed >= request.bytes {
			break
		}
		removed[key] = true
		for _, key := range g.cascadeRemoval(removed, retained, []string{key}) {
			for d, size := range c.Items[key].Blobs {
				_, isOffered := request.offered[d]
				if users[d]--; users[d] == 0 && !isOffered {
					freed += size
				}
			}
		}
	}
	if freed < request.bytes && request.offered != nil {
		return nil
	}
	return slices.Sorted(maps.Keys(removed))
}

// reclaim removes expired items that no stored object may name, until the request is met. It returns what it has found
// to be named or in use, and whether it removed anything. If the search fails, it removes only packages, and returns the error.
func (k *Replicator) reclaim(ctx context.Context, idle map[string]Idle, needs Needs, request spaceRequest) (named Needs, removedAny bool, err error) {
	searched, err := k.Catalog()
	if err != nil {
		return nil, false, err
	}
	keep := int(k.keep() / time.Hour)
	if keep == 0 || len(planReclaim(searched, idle, needs, keep, request)) == 0 {
		return nil, false, nil
	}
	searchCtx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	found, searchErr := k.findMentions(searchCtx, slices.Collect(maps.Values(searched.Items)))
	_, inUse, err := k.currentNeeds(ctx) // The search may have taken minutes.
	if err != nil {
		return nil, false, errors.Join(searchErr, err)
	}
	named = Needs{}
	maps.Copy(named, found.possible)
	maps.Copy(named, inUse)
	all := maps.Clone(named)
	maps.Copy(all, needs)
	var removed []string
	err = k.updateCatalog(ctx, func(c *Catalog) (map[string]*Item, error) {
		for key, i := range c.Items {
			if !i.IsPackage() && (searchErr != nil || searched.Items[key].Root != i.Root) {
				all[i.Name] = "an object that was not searched for it"
			}
		}
		changes := map[string]*Item{}
		removed = planReclaim(c, idle, all, keep, request)
		for _, key := range removed {
			changes[key] = nil
		}
		return changes, nil
	})
	if err != nil {
		return nil, false, errors.Join(searchErr, err)
	}
	for _, key := range removed {
		k.Log.Info("removed an unused item from the supply to free space", "item", key)
	}
	return named, len(removed) > 0, searchErr
}

// makeRoom returns nil if missingBytes of an addition fit on this peer, if necessary after a garbage collection.
func (k *Replicator) makeRoom(ctx context.Context, offered map[digest.Digest]int64, missingBytes int64) error {
	if full := k.Shelf.Fits(missingBytes); full == nil || k.keep() == 0 {
		return full
	}
	k.collecting.Lock()
	defer k.collecting.Unlock()
	removedAny, err := k.reclaimFor(ctx, offered, missingBytes)
	if removedAny {
		ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
		defer cancel()
		delay.Until(ctx, 20*time.Millisecond, func() bool { return k.Shelf.Fits(missingBytes) == nil })
	}
	full := k.Shelf.Fits(missingBytes)
	if full != nil && err != nil {
		return fmt.Errorf("%w; garbage collection has failed: %w", full, err)
	}
	return full
}

func (k *Replicator) reclaimFor(ctx context.Context, offered map[digest.Digest]int64, missingBytes int64) (removedAny bool, err error) {
	_, needs, err := k.currentNeeds(ctx)
	if err != nil {
		return false, err
	}
	idle, _, _, err := k.idleCounters()
	if err != nil {
		return false, err
	}
	_, room := k.Shelf.Space()
	_, removedAny, err = k.reclaim(ctx, idle, needs, spaceRequest{bytes: missingBytes - room, offered: offered})
	return removedAny, err
}
