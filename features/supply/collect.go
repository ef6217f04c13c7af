package supply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

// itemsMatchingName returns the items that match a name given by an operator: an image reference as written in a pod, or a package
// name with optional version and architecture. NAME/SUITE matches in one suite only, and */SUITE matches that whole suite.
func (c *Catalog) itemsMatchingName(name string) (found []Item) {
	image, _ := oci.Name(name)
	pkg, suite, hasSuite := strings.Cut(name, "/")
	for _, i := range c.Items {
		matches := i.Name == name || i.Name == image
		if i.IsPackage() && (!hasSuite || i.EffectiveSuite() == suite) {
			matches = i.Name == strings.TrimSuffix(pkg, ".deb") || strings.HasPrefix(i.Name, pkg+"_") || hasSuite && pkg == "*"
		}
		if matches {
			found = append(found, i)
		}
	}
	return found
}

// resolveItemNames returns the items that match the names given by an operator. It fails if a name matches nothing.
func (c *Catalog) resolveItemNames(names []string) (all []Item, err error) {
	for _, name := range names {
		found := c.itemsMatchingName(name)
		if len(found) == 0 {
			return nil, fmt.Errorf("the supply has no %s: `controld supply` lists its contents", name)
		}
		all = append(all, found...)
	}
	return all, nil
}

// Idle is the garbage collector's state for one item. It counts hours instead of storing a timestamp, because the clock
// may jump.
type Idle struct {
	Serial int64 `json:"serial"`          // the item's Serial; adding the item again resets the counter
	Used   bool  `json:"used,omitempty"`  // the item has been seen in use
	Hours  int   `json:"hours,omitempty"` // consecutive idle hours
}

// retainedItems returns the items that are needed, or that no newer one supersedes, each with the reason.
func (c *Catalog) retainedItems(g ownershipGraph, needed map[string]string) map[string]string {
	retained := maps.Clone(needed)
	for _, name := range slices.Concat(c.latestPackages(needed), c.latestImages(g)) {
		retained[name] = "current"
	}
	g.propagateKeepReasons(retained)
	return retained
}

// advanceIdleCounters advances the idle counters by one hour. An item is idle when nobody needs it and a newer one
// supersedes it.
func advanceIdleCounters(c *Catalog, previous map[string]Idle, needs Needs) map[string]Idle {
	g := newOwnershipGraph(c.Items)
	needed := c.usersByNeededItem(g, needs)
	retained := c.retainedItems(g, needed)
	next := map[string]Idle{}
	for name, i := range c.Items {
		idle := previous[name]
		if idle.Serial != i.Serial {
			idle = Idle{Serial: i.Serial}
		}
		switch {
		case needed[name] != "":
			idle.Used, idle.Hours = true, 0
		case retained[name] != "":
			continue
		default:
			idle.Hours++
		}
		next[name] = idle
	}
	return next
}

// Collect runs garbage collection every hour until ctx is canceled. If a peer is short of space, it removes items that have
// been idle for longer than Keep. Only the leader runs it.
func (k *Replicator) Collect(ctx context.Context) error {
	for delay.Sleep(ctx, time.Hour) {
		if err := k.collectGarbage(ctx); err != nil && ctx.Err() == nil {
			k.Log.Warn("supply garbage collection failed; retrying in an hour", "err", err)
		}
	}
	return nil
}

func (k *Replicator) keep() time.Duration {
	if k.Keep == nil {
		return 0
	}
	return k.Keep()
}

// idleCounters reads the counters. Those of a restored snapshot are dropped, because they miss every use since the snapshot
// was taken. unrecorded reports that the store does not name this cluster as the one that counted.
func (k *Replicator) idleCounters() (idle map[string]Idle, version records.Version, unrecorded bool, err error) {
	var counted uint64
	if _, err := k.Records.Get(idleCountersClusterIDKey, &counted); err != nil {
		return nil, version, false, err
	}
	version, err = k.Records.Get(idleCountersKey, &idle)
	unrecorded = k.ClusterID != nil && counted != k.ClusterID()
	if unrecorded && counted != 0 {
		idle = nil
	}
	return idle, version, unrecorded, err
}

// currentNeeds returns the latest catalog, and what garbage collection must keep of it.
func (k *Replicator) currentNeeds(ctx context.Context) (*Catalog, Needs, error) {
	if err := k.catchUp(ctx, storeTimeout); err != nil {
		return nil, nil, fmt.Errorf("read the supply's catalog: %w", err)
	}
	catalog, err := k.Catalog()
	if err != nil || len(catalog.Items) == 0 {
		return catalog, nil, err
	}
	inUse, err := k.Needs(ctx)
	if err != nil {
		return nil, nil, err
	}
	needs := k.taggedArtifacts(catalog)
	maps.Copy(needs, inUse)
	return catalog, needs, nil
}

func (k *Replicator) collectGarbage(ctx context.Context) error {
	if k.keep() == 0 {
		return nil
	}
	k.collecting.Lock()
	defer k.collecting.Unlock()
	catalog, needs, err := k.currentNeeds(ctx)
	if err != nil || len(catalog.Items) == 0 {
		return err
	}
	previous, version, unrecorded, err := k.idleCounters()
	if err != nil {
		return err
	}
	next := advanceIdleCounters(catalog, previous, needs)
	named, _, reclaimErr := k.reclaim(ctx, next, needs, spaceRequest{bytes: shortfall(k.blobStores(ctx))})
	if len(named) > 0 { // These images count as used, so the search is not repeated for them every hour.
		maps.Copy(needs, named)
		next = advanceIdleCounters(catalog, previous, needs)
	}
	if maps.Equal(previous, next) && !unrecorded {
		return reclaimErr
	}
	values := map[string]any{idleCountersKey: next}
	if unrecorded {
		values[idleCountersClusterIDKey] = k.ClusterID()
	}
	return errors.Join(reclaimErr, k.Records.Write(ctx, values, version))
}
