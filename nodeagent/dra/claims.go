package dra

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// Folder is the name of Config.Dir in a node's state directory.
const Folder = "resource-claims"

// Config configures Claims.
type Config struct {
	Node   string
	Client kubernetes.Interface
	Dir    string // holds the claim checkpoints; created on demand
	Boot   string // the host's boot ID
	// Changed, if set, is called for a pod whose device health may have changed. It must not block.
	Changed    func(types.UID)
	Log        *slog.Logger
	Registerer prometheus.Registerer // optional
}

// Claims is the parts.Part that gives pods the devices of their ResourceClaims.
type Claims struct {
	// Drivers handles the registration of DRAPlugin plugins. The caller must run it.
	Drivers *Drivers

	cfg         Config
	checkpoints checkpointDir
	metrics     *metrics

	mu         sync.Mutex
	records    map[types.NamespacedName]*claimRecord  // mirrors the checkpoints on disk
	claimLocks map[types.NamespacedName]chan struct{} // per-claim locks; the channel is closed on unlock
}

var _ parts.Part = (*Claims)(nil)

// New creates Claims from the checkpoints in cfg.Dir.
func New(cfg Config) (*Claims, error) {
	if cfg.Boot == "" {
		return nil, errors.New("resource claims: the host's boot ID is empty")
	}
	c := &Claims{cfg: cfg, checkpoints: checkpointDir(cfg.Dir), claimLocks: map[types.NamespacedName]chan struct{}{}}
	var err error
	if c.records, err = c.checkpoints.read(cfg.Log); err != nil {
		return nil, err
	}
	c.metrics = newMetrics(c, cfg.Registerer)
	c.Drivers = newDrivers(cfg, c.metrics, c.onDeviceHealthChange)
	return c, nil
}

// Pods returns the pods that use a ResourceClaim on this node.
func (c *Claims) Pods() []types.UID {
	var out []types.UID
	for _, r := range c.allRecords() {
		out = append(out, r.Pods...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (c *Claims) allRecords() []*claimRecord {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]*claimRecord, 0, len(c.records))
	for _, r := range c.records {
		out = append(out, r)
	}
	return out
}

func (c *Claims) recordForClaim(claim types.NamespacedName) *claimRecord {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records[claim]
}

// saveRecord stores a record on disk and then in memory. The caller holds the claim's lock.
func (c *Claims) saveRecord(r *claimRecord) error {
	if err := c.checkpoints.write(r); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.records[r.key()] = r
	return nil
}

// deleteRecord removes a record from disk and then from memory. The caller holds the claim's lock.
func (c *Claims) deleteRecord(r *claimRecord) error {
	if err := c.checkpoints.remove(r); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.records, r.key())
	return nil
}

// lockClaims waits until all the claims are free and locks them atomically, so that two pods cannot deadlock.
func (c *Claims) lockClaims(ctx context.Context, claims []types.NamespacedName) (release func(), err error) {
	done := make(chan struct{})
	for {
		other := c.tryLockClaims(claims, done)
		if other == nil {
			break
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-other:
		}
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, name := range claims {
			delete(c.claimLocks, name)
		}
		close(done)
	}, nil
}

// tryLockClaims locks all the claims with the channel done, or returns the channel of a current holder.
func (c *Claims) tryLockClaims(claims []types.NamespacedName, done chan struct{}) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range claims {
		if other := c.claimLocks[name]; other != nil {
			return other
		}
	}
	for _, name := range claims {
		c.claimLocks[name] = done
	}
	return nil
}
