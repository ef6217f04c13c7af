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

// Config is what Claims needs.
type Config struct {
	Node   string
	Client kubernetes.Interface
	Dir    string // for notes of what drivers were asked; made when it is needed
	Boot   string // differs after each boot of the host
	// Changed is told of a pod for which Health may say something else now. It must not block. Optional.
	Changed    func(types.UID)
	Log        *slog.Logger
	Registerer prometheus.Registerer // optional
}

// Claims is the part of pods that gives them the devices of their ResourceClaims.
type Claims struct {
	// Drivers takes plugins of the type DRAPlugin in, and must run.
	Drivers *Drivers

	cfg     Config
	folder  folder
	metrics *metrics

	mu      sync.Mutex
	records map[types.NamespacedName]*record       // as on disk
	busy    map[types.NamespacedName]chan struct{} // claims that a pod is at work on; closed when it is done
}

var _ parts.Part = (*Claims)(nil)

// New makes Claims of what the last process noted.
func New(cfg Config) (*Claims, error) {
	if cfg.Boot == "" {
		return nil, errors.New("resource claims: the ID of the host's boot is empty")
	}
	c := &Claims{cfg: cfg, folder: folder(cfg.Dir), busy: map[types.NamespacedName]chan struct{}{}}
	var err error
	if c.records, err = c.folder.read(cfg.Log); err != nil {
		return nil, err
	}
	c.metrics = newMetrics(c, cfg.Registerer)
	c.Drivers = newDrivers(cfg, c.metrics, c.healthChanged)
	return c, nil
}

// Pods are those that have a claim here.
func (c *Claims) Pods() []types.UID {
	var out []types.UID
	for _, r := range c.all() {
		out = append(out, r.Pods...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (c *Claims) all() []*record {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]*record, 0, len(c.records))
	for _, r := range c.records {
		out = append(out, r)
	}
	return out
}

func (c *Claims) get(claim types.NamespacedName) *record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records[claim]
}

// note keeps a record, on disk first. The caller holds its claim.
func (c *Claims) note(r *record) error {
	if err := c.folder.write(r); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.records[r.key()] = r
	return nil
}

// forget drops a record, on disk first. The caller holds its claim.
func (c *Claims) forget(r *record) error {
	if err := c.folder.remove(r); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.records, r.key())
	return nil
}

// hold waits until no other pod is at work on any of the claims, and takes all at once, so
// that no two pods wait for each other.
func (c *Claims) hold(ctx context.Context, claims []types.NamespacedName) (release func(), err error) {
	done := make(chan struct{})
	for {
		other := c.take(claims, done)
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
			delete(c.busy, name)
		}
		close(done)
	}, nil
}

// take marks all claims as busy until done, or returns what to wait for.
func (c *Claims) take(claims []types.NamespacedName, done chan struct{}) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range claims {
		if other := c.busy[name]; other != nil {
			return other
		}
	}
	for _, name := range claims {
		c.busy[name] = done
	}
	return nil
}
