package peer

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// entry is a record as this process knows it. Its slices are shared and must not be changed.
type entry struct {
	record
	version records.Version
	// renewalSeen is when this process first saw the record's lease ID and sequence number.
	renewalSeen time.Time
	// err is set if the record cannot be read.
	err error
}

// leaseCache holds the decoded settings and records. Every read first applies the pending changes, so the cache is never
// behind the local store.
type leaseCache struct {
	store *store.Store
	// onLease is called when a lease appears, disappears or changes its state, and onSettings when the settings change.
	// Neither may call the cache.
	onLease    func(node string)
	onSettings func()

	mu               sync.Mutex
	watcher          *store.Watcher
	entries          map[string]entry
	current          settings
	settingsRevision int64
	settingsErr      error
	leaseTime        storedLeaseTime
	leaseTimeErr     error
}

// run applies changes as they happen, which keeps renewalSeen accurate on a peer that nobody asks.
func (c *leaseCache) run(ctx context.Context) {
	changes := records.Store{Local: c.store}.Changes(ctx, keyPrefix)
	for {
		c.mu.Lock()
		c.catchUp()
		c.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-changes:
		}
	}
}

func (c *leaseCache) settings() (settings, records.Version, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	current := c.current
	current.leaseSeconds = c.leaseTime.Seconds
	return current, records.Version{Key: settingsKey, Revision: c.settingsRevision}, errors.Join(c.settingsErr, c.leaseTimeErr)
}

// get returns a node's record even if it is void. If there is none, the revision is 0.
func (c *leaseCache) get(node string) entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	if e, ok := c.entries[node]; ok {
		return e
	}
	return entry{version: records.Version{Key: leasePrefix + node}}
}

// names returns the nodes that have a record, in random order.
func (c *leaseCache) names() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	return slices.Collect(maps.Keys(c.entries))
}

func (c *leaseCache) catchUp() {
	if c.watcher == nil {
		c.reload()
	}
	for {
		batch, err := c.watcher.Next()
		switch {
		case err != nil: // The history was compacted, or Raft installed a snapshot.
			c.watcher.Close()
			c.reload()
		case len(batch.Events) == 0:
			return
		}
		for _, event := range batch.Events {
			if event.Type == mvccpb.DELETE {
				c.remove(string(event.Kv.Key))
			} else {
				c.put(event.Kv)
			}
		}
	}
}

func (c *leaseCache) reload() {
	// Neither a read of the current revision nor a watch from a positive revision can fail.
	all, _ := c.store.Range(&pb.RangeRequest{Key: []byte(keyPrefix), RangeEnd: []byte(keyRangeEnd)})
	c.watcher, _ = c.store.Watch(store.WatchOptions{Key: []byte(keyPrefix), RangeEnd: []byte(keyRangeEnd), StartRevision: all.Header.Revision + 1})
	c.entries = map[string]entry{}
	c.remove(settingsKey)
	c.remove(leaseTimeKey)
	for _, kv := range all.Kvs {
		c.put(kv)
	}
}

func (c *leaseCache) put(kv *mvccpb.KeyValue) {
	key := string(kv.Key)
	if key == settingsKey {
		before := c.current
		c.current, c.settingsRevision = settings{}, kv.ModRevision
		if c.settingsErr = decode(key, kv.Value, &c.current, &c.current.Format); c.current != before {
			c.onSettings()
		}
		return
	}
	if key == leaseTimeKey {
		c.leaseTime = storedLeaseTime{}
		c.leaseTimeErr = decode(key, kv.Value, &c.leaseTime, &c.leaseTime.Format)
		return
	}
	node, ok := strings.CutPrefix(key, leasePrefix)
	if !ok {
		return
	}
	e := entry{version: records.Version{Key: key, Revision: kv.ModRevision}, renewalSeen: time.Now()}
	e.record, e.err = decodeRecord(key, kv.Value)
	before, existed := c.entries[node]
	if existed && before.renewal() == e.renewal() {
		e.renewalSeen = before.renewalSeen
	}
	c.entries[node] = e
	if before.Lease.ID != e.Lease.ID || before.Lease.State != e.Lease.State || len(e.Pods) > 0 {
		c.onLease(node)
	}
}

func (c *leaseCache) remove(key string) {
	if key == settingsKey {
		c.current, c.settingsRevision, c.settingsErr = settings{}, 0, nil
		c.onSettings()
	} else if key == leaseTimeKey {
		c.leaseTime, c.leaseTimeErr = storedLeaseTime{}, nil
	} else if node, ok := strings.CutPrefix(key, leasePrefix); ok {
		delete(c.entries, node)
		c.onLease(node)
	}
}
