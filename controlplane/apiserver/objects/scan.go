package objects

import (
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/apiserver/pkg/storage"

	"github.com/tripod-cluster/tripod/store"
)

// keyRange selects the keys of a list, or of the initial state of a watch.
type keyRange struct {
	key         string // a key or prefix in the store
	recursive   bool
	continueKey string // the key from a continue token, or empty
	rev         int64  // 0: the newest
	limit       int64  // 0: none
}

// rangeScan reads the versions of a keyRange at one revision. Later writes and compactions do not affect it.
type rangeScan struct {
	r    *Resource
	keys keyRange
	rev  int64

	usedIndex string     // the index that was used, if any
	indexed   []*version // the versions from that index

	snapshot     *store.Snapshot
	restoreCount uint64
	keyCount     int64 // the number of keys in the range, or -1 if they would have to be counted
}

// openScan returns a scan of the versions in s that may match p. The caller still has to filter them.
func (r *Resource) openScan(s keyRange, p *storage.SelectionPredicate) (_ *rangeScan, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	scan := &rangeScan{r: r, keys: s, rev: s.rev, restoreCount: r.c.Store.Restores(), snapshot: r.c.Store.Snapshot(), keyCount: -1}
	if err := r.catchUpWithStore(); err != nil {
		return nil, err
	}
	if value, ok := r.indexValue(p); ok && s.recursive && s.rev == 0 && s.continueKey == "" {
		scan.rev, scan.usedIndex = r.rev, storage.FieldIndex(r.indexField)
		scan.indexed, err = r.lookupIndex(value, s.key)
		return scan, err
	}
	if s.rev == 0 {
		scan.rev = scan.snapshot.Revision()
	}
	if s.key == r.resourceKeyPrefix && s.continueKey == "" && r.lastWriteRev <= scan.rev {
		scan.keyCount = int64(len(r.currentByKey))
	}
	return scan, nil
}

// forEachBatch passes the versions to f in key order, until f returns false. f must not keep the slice. The batches
// start at the size of a page, so that a small page reads few keys.
func (s *rangeScan) forEachBatch(f func([]*version) bool) error {
	if s.usedIndex != "" {
		for batch := range slices.Chunk(s.indexed, prefetchWindow) {
			if !f(batch) {
				break
			}
		}
		return nil
	}
	size := prefetchWindow
	if s.keys.limit > 0 && s.keys.limit < prefetchWindow {
		size = int(s.keys.limit) + 1
	}
	var stored []*store.Version
	var batch []*version
	flush := func() bool {
		batch = s.r.appendVersions(batch[:0], stored)
		stored, size = stored[:0], min(2*size, prefetchWindow)
		return f(batch)
	}
	key, end := []byte(s.keys.key), []byte(nil)
	if s.keys.recursive {
		key, end = []byte(max(s.keys.key, s.keys.continueKey)), []byte(clientv3.GetPrefixRangeEnd(s.keys.key))
	}
	err := s.snapshot.Scan(key, end, s.rev, func(v *store.Version) bool {
		stored = append(stored, v)
		return len(stored) < size || flush()
	})
	if err == nil && len(stored) > 0 {
		flush()
	}
	return err
}

// readRange returns the versions in s that may match p, sorted by key, and their revision.
func (r *Resource) readRange(s keyRange, p *storage.SelectionPredicate) ([]*version, int64, error) {
	scan, err := r.openScan(s, p)
	if err != nil {
		return nil, 0, err
	}
	all := make([]*version, 0, max(scan.keyCount, 0))
	err = scan.forEachBatch(func(batch []*version) bool {
		all = append(all, batch...)
		return true
	})
	return all, scan.rev, err
}

// appendVersions appends the version for each of the store's records.
func (r *Resource) appendVersions(versions []*version, stored []*store.Version) []*version {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range stored {
		v := r.currentByKey[s.Key()]
		if v == nil || v.stored != s {
			v = r.historicalVersion(s)
		}
		versions = append(versions, v)
	}
	return versions
}

// historicalVersion returns the version for a record that is no longer current. The caller holds mu.
func (r *Resource) historicalVersion(s *store.Version) *version {
	if later := r.changesSince(s.ModRevision() - 1); len(later) > 0 && later[0].after != nil && later[0].after.stored == s {
		return later[0].after
	}
	return newSupersededVersion(s, s.ModRevision())
}
