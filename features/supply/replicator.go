package supply

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/singleflight"

	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// Peer is another control-plane node with which a Replicator exchanges blobs.
type Peer struct {
	Name  string
	Voter bool
	Client
}

// Replicator runs the supply on one peer: it updates the catalog and keeps the local blob store (Shelf) in sync with
// it. It is safe for concurrent use.
type Replicator struct {
	Name    string
	Shelf   *BlobStore
	Records records.Store
	// Others returns the other peers, and whether this peer is a Raft voter.
	Others func() (peers []Peer, voter bool)
	// Needs returns the images and packages that are currently in use.
	Needs func(context.Context) (Needs, error)
	// StoredObjects is searched before an image is removed. If it is nil, the cluster has no objects.
	StoredObjects ObjectLister
	// Keep returns how long unused items are retained at least. Zero or a nil function disables garbage collection.
	Keep func() time.Duration
	// ClusterID returns the ID of the cluster, which changes when a snapshot is restored. It may be nil.
	ClusterID func() uint64
	Log       *slog.Logger
	// Release and NodeReleases return PRETTY_NAME from the os-release of this peer and of each node. They may be nil.
	Release      func() string
	NodeReleases func() ([]string, error)
	// SigningKeys returns this peer's signing keys. It may be nil.
	SigningKeys func() KeyFingerprints

	caughtUp        atomic.Bool // the local store has been up to date at least once since the start
	inFlightFetches singleflight.Group
	collecting      sync.Mutex // held during a garbage collection
	mu              sync.Mutex
	catalog         *Catalog
}

// Catalog returns the catalog from the local store, which may be stale.
func (k *Replicator) Catalog() (*Catalog, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	v, err := k.Records.Get(catalogChangedKey, nil)
	if err != nil {
		return nil, err
	}
	if k.catalog == nil || k.catalog.revision != v.Revision {
		items, err := records.List[Item](k.Records, itemsDir)
		if err != nil {
			return nil, err
		}
		suiteItems, err := records.List[Item](k.Records, suiteItemsDir)
		if err != nil {
			return nil, err
		}
		maps.Copy(items, suiteItems)
		k.catalog = newCatalog(items, v.Revision)
	}
	return k.catalog, nil
}

// catchUp waits until the local store has every committed write.
func (k *Replicator) catchUp(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := k.Records.ReadIndex(ctx)
	if err == nil {
		k.caughtUp.Store(true)
	}
	return err
}

// CaughtUp reports whether the local store has been up to date at least once since the peer started.
func (k *Replicator) CaughtUp() bool { return k.caughtUp.Load() }

// errNotCaughtUp is returned while the store of a peer that has just started may still be empty or far behind.
var errNotCaughtUp = errors.New("this peer has not caught up with the cluster since it started: see `controld status`")

// Fresh returns the catalog including all committed changes. Without a quorum it falls back to the local catalog, so
// that nodes can still start pods. It fails if the peer has never caught up since it started.
func (k *Replicator) Fresh(ctx context.Context) (*Catalog, error) {
	if k.catchUp(ctx, time.Second) != nil && !k.caughtUp.Load() {
		return nil, errNotCaughtUp
	}
	return k.Catalog()
}

// storeTimeout bounds store operations that need a quorum.
const storeTimeout = 20 * time.Second

// updateCatalog writes the changes that decide computes from the latest catalog, and retries on conflict. A nil item
// deletes its key.
func (k *Replicator) updateCatalog(ctx context.Context, decide func(*Catalog) (map[string]*Item, error)) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return records.Retry(func() error {
		if err := k.Records.ReadIndex(ctx); err != nil {
			return fmt.Errorf("read the supply's catalog: %w: see `controld status`", err)
		}
		c, err := k.Catalog()
		if err != nil {
			return err
		}
		changes, err := decide(c)
		if err != nil || len(changes) == 0 || hostapi.IsDryRun(ctx) {
			return err
		}
		values := map[string]any{catalogChangedKey: true}
		for key, i := range changes {
			if i == nil {
				values[c.Items[key].storeKey()] = nil
			} else {
				values[i.storeKey()] = i
			}
		}
		return k.Records.Write(ctx, values, records.Version{Key: catalogChangedKey, Revision: c.revision})
	})
}

// addBatchSize is the maximum number of items added to the catalog in one write.
const addBatchSize = 500

// Add adds items whose blobs are already in the local blob store. It replicates the blobs to a quorum before it updates
// the catalog.
func (k *Replicator) Add(ctx context.Context, items ...Item) error {
	c, err := k.Fresh(ctx)
	if err != nil {
		return err
	}
	if _, err := c.planAdd(items); err != nil {
		return err
	}
	blobs := map[digest.Digest]int64{}
	for _, i := range items {
		for d, size := range i.Blobs {
			if storedSize, ok := k.Shelf.Retain(d); !ok || storedSize != size {
				return fmt.Errorf("%s: blob %s: %w", i.Name, d, fs.ErrNotExist)
			}
			blobs[d] = size
		}
	}
	defer k.Shelf.protectFromDeletion(blobs)()
	if err := k.replicate(ctx, blobs); err != nil {
		return err
	}
	for batch := range slices.Chunk(items, addBatchSize) {
		err := k.updateCatalog(ctx, func(c *Catalog) (map[string]*Item, error) {
			changes, err := c.planAdd(batch)
			out := map[string]*Item{}
			for name, i := range changes {
				out[name] = &i
			}
			return out, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// replicate pushes blobs to the other voters until a quorum has all of them.
func (k *Replicator) replicate(ctx context.Context, blobs map[digest.Digest]int64) error {
	peers, voter := k.Others()
	peers = slices.DeleteFunc(peers, func(p Peer) bool { return !p.Voter })
	replicas := 0
	if voter {
		replicas = 1
	}
	quorum := (len(peers)+replicas)/2 + 1
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(peers))
	for _, p := range peers {
		go func() {
			err := p.PushBlobs(ctx, blobs, func(d digest.Digest) (Content, error) { return k.Shelf.Open(d) })
			if err != nil {
				err = fmt.Errorf("peer %s: %w", p.Name, err)
			}
			results <- err
		}()
	}
	var errs []error
	for range peers {
		if replicas >= quorum {
			break
		}
		if err := <-results; err != nil {
			errs = append(errs, err)
		} else {
			replicas++
		}
	}
	if replicas < quorum {
		return fmt.Errorf("nothing was added, because replication to a quorum of peers failed: %w", errors.Join(errs...))
	}
	return nil
}

// Remove is like ForceRemove, but also removes nothing if a stored object has a reference to one of the images.
func (k *Replicator) Remove(ctx context.Context, names ...string) (gone []string, err error) {
	c, err := k.Fresh(ctx)
	if err != nil {
		return nil, err
	}
	items, err := c.resolveItemNames(names)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	found, err := k.findMentions(ctx, items)
	if err != nil {
		return nil, fmt.Errorf("nothing is removed: %w; to remove the items without that search, add --force", err)
	}
	return k.remove(ctx, names, found.references)
}

// ForceRemove removes the named items and returns their full names. It removes nothing if any of them is in use or pinned.
// The attachments of an image and the children of an index are removed with it.
func (k *Replicator) ForceRemove(ctx context.Context, names ...string) (gone []string, err error) {
	return k.remove(ctx, names, nil)
}

func (k *Replicator) remove(ctx context.Context, names []string, references Needs) (gone []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	var needs Needs
	if err = k.catchUp(ctx, storeTimeout); err == nil {
		needs, err = k.Needs(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("nothing is removed: cannot determine which items are in use: %w", err)
	}
	err = k.updateCatalog(ctx, func(c *Catalog) (map[string]*Item, error) {
		found, err := c.resolveItemNames(names)
		if err != nil {
			return nil, err
		}
		g, removed := newOwnershipGraph(c.Items), map[string]bool{}
		needed, named := c.usersByNeededItem(g, needs), c.usersByNeededItem(g, references)
		for _, i := range found {
			if i.Kept {
				return nil, fmt.Errorf("nothing is removed: %s is pinned: run `controld supply keep --undo %[1]s` first", i.Name)
			}
			if user := needed[i.key()]; user != "" {
				return nil, fmt.Errorf("nothing is removed: %s is needed by %s", i.Name, user)
			}
			if object := named[i.key()]; object != "" {
				return nil, fmt.Errorf("nothing is removed: %s is named by %s: to remove it anyway, add --force", i.Name, object)
			}
			removed[i.key()] = true
		}
		maps.Copy(needed, named)
		gone = c.displayNames(g.cascadeRemoval(removed, needed, slices.Collect(maps.Keys(removed))))
		changes := map[string]*Item{}
		for key := range removed {
			changes[key] = nil
		}
		return changes, nil
	})
	if err != nil {
		return nil, err
	}
	return gone, nil
}

// SetKept pins or unpins the items with the given names, and returns their full names. A pinned item is neither collected
// nor removed.
func (k *Replicator) SetKept(ctx context.Context, kept bool, names ...string) (changed []string, err error) {
	err = k.updateCatalog(ctx, func(c *Catalog) (map[string]*Item, error) {
		found, err := c.resolveItemNames(names)
		changes := map[string]*Item{}
		for _, i := range found {
			i.Kept = kept
			changes[i.key()] = &i
		}
		changed = c.displayNames(slices.Collect(maps.Keys(changes)))
		return changes, err
	})
	if err != nil {
		return nil, err
	}
	return changed, nil
}

// Open opens a blob. If the blob is in the catalog but missing locally, Open first fetches it from another peer.
func (k *Replicator) Open(ctx context.Context, d digest.Digest) (*Blob, error) {
	if b, err := k.Shelf.Open(d); !errors.Is(err, fs.ErrNotExist) {
		return b, err
	}
	c, err := k.Catalog()
	if err != nil {
		return nil, err
	}
	if _, ok := c.Blobs[d]; !ok {
		return nil, fs.ErrNotExist
	}
	if err := k.fetchBlob(ctx, d, c.Blobs[d]); err != nil {
		return nil, err
	}
	return k.Shelf.Open(d)
}

// fetchBlob downloads a blob from any other peer. Concurrent callers share one download, which continues even if the first
// caller cancels.
func (k *Replicator) fetchBlob(ctx context.Context, d digest.Digest, size int64) error {
	done := k.inFlightFetches.DoChan(d.String(), func() (any, error) {
		if err := k.Shelf.Fits(size); err != nil {
			return nil, err
		}
		peers, _ := k.Others()
		errs := []error{fmt.Errorf("cannot fetch blob %s from any peer (%w)", d, fs.ErrNotExist)}
		for _, p := range peers {
			body, err := p.Blob(context.WithoutCancel(ctx), d)
			if err == nil {
				err = errors.Join(k.Shelf.Put(d, body), body.Close())
			}
			if err == nil {
				return nil, nil
			}
			errs = append(errs, fmt.Errorf("%s: %w", p.Name, err))
		}
		return nil, errors.Join(errs...)
	})
	select {
	case r := <-done:
		return r.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Run keeps the local blob store in sync with the catalog until ctx is canceled.
func (k *Replicator) Run(ctx context.Context) error {
	var revocations sync.WaitGroup
	defer revocations.Wait()
	revocations.Go(func() { k.keepRevocationsStored(ctx) })
	changed := k.Records.Changes(ctx, Dir)
	previous := &Catalog{}
	for backoff := time.Second; ; {
		delay := pendingTTL / 4
		current, err := k.syncBlobs(ctx, previous)
		if previous = current; err == nil {
			backoff = time.Second
		} else {
			if ctx.Err() == nil && backoff > 10*time.Second {
				k.Log.Warn("cannot sync this peer's supply blobs; retrying", "err", err)
			}
			delay, backoff = backoff, min(2*backoff, time.Minute)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-k.Shelf.blobLost:
		case <-time.After(delay):
		}
	}
}

// syncBlobs deletes unreferenced blobs and fetches missing ones. It returns the catalog that the latest sweep used.
func (k *Replicator) syncBlobs(ctx context.Context, previous *Catalog) (*Catalog, error) {
	if err := k.catchUp(ctx, storeTimeout); err != nil { // with a stale catalog, the sweep would delete blobs of new items
		return previous, err
	}
	c, err := k.Catalog()
	if err != nil {
		return previous, err
	}
	k.Shelf.deleteUnreferenced(previous.Blobs, c.Blobs)
	for _, d := range slices.Sorted(maps.Keys(c.Blobs)) {
		if _, ok := k.Shelf.Has(d); !ok && ctx.Err() == nil {
			if fetchErr := k.fetchBlob(ctx, d, c.Blobs[d]); err == nil {
				err = fetchErr
			}
		}
	}
	return c, err
}
