package storespace

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/time/rate"

	"github.com/tripod-cluster/tripod/store"
)

const (
	// A Lease of up to maxHeartbeatBytes is never delayed, and any client may create maxNewLeases of them under pressure.
	leasePrefix       = "/registry/leases/"
	maxHeartbeatBytes = 2 << 10
	maxNewLeases      = 1000

	// Each update leaves the old value in the history. Under pressure, updates may therefore write one part in
	// rewriteDivisor of the memory per second, up to maxRewriteRate bytes.
	rewriteDivisor = 1024
	maxRewriteRate = 8 << 20
	rewriteBurst   = 4 << 20
)

var (
	errGrows   = errors.New("the write creates or enlarges an object")
	errTooFast = errors.New("updates are written too fast")
)

// Guard refuses the writes that need more memory while there is too little. It does not cover controld's own keys, so
// fencing, certificates and upgrades keep working.
type Guard struct {
	Memory *MemoryMonitor

	crds crdCosts

	mu     sync.Mutex
	budget *writeBudget // nil without pressure
}

// writeBudget records what has been admitted at one level of pressure. Growth is counted for each object, so that one
// client cannot use up the allowance of another.
type writeBudget struct {
	level              pressure
	ordinary, priority *rate.Limiter // in bytes

	mu           sync.Mutex
	seed         maphash.Seed
	initialSizes map[uint64]int // of the values that have grown, by the hash of their key
	newLeases    int
}

// currentBudget returns nil if there is no pressure.
func (g *Guard) currentBudget(u usage) *writeBudget {
	g.mu.Lock()
	defer g.mu.Unlock()
	if level := u.pressure(); level == noPressure {
		g.budget = nil
	} else if g.budget == nil || g.budget.level != level {
		limit := rate.Limit(u.share(rewriteDivisor, maxRewriteRate))
		g.budget = &writeBudget{
			level: level, ordinary: rate.NewLimiter(limit, rewriteBurst), priority: rate.NewLimiter(limit, rewriteBurst),
			seed: maphash.MakeSeed(), initialSizes: map[uint64]int{},
		}
	}
	return g.budget
}

// admit returns errGrows or errTooFast if the puts must be refused. A write with priority waits for its turn.
func (b *writeBudget) admit(ctx context.Context, s *store.Store, puts []*pb.PutRequest, a allowance) error {
	written := 0
	for _, put := range puts {
		stored, size := storedVersion(s, put.Key), len(put.Value)
		if put.IgnoreValue && stored != nil {
			size = stored.ValueLen()
		}
		heartbeat := bytes.HasPrefix(put.Key, []byte(leasePrefix)) && size <= maxHeartbeatBytes
		switch {
		case stored == nil && (a.create || heartbeat && b.admitNewLease()):
		case stored != nil && b.admitGrowth(put.Key, stored.ValueLen(), size, a.growth):
		default:
			return errGrows
		}
		if !heartbeat {
			written += len(put.Key) + size
		}
	}
	switch written = min(written, rewriteBurst); {
	case written == 0, a.priority && b.priority.WaitN(ctx, written) == nil, b.ordinary.AllowN(time.Now(), written):
		return nil
	}
	return errTooFast
}

func (b *writeBudget) admitNewLease() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.newLeases++
	return b.newLeases <= maxNewLeases
}

func (b *writeBudget) admitGrowth(key []byte, from, to, allowed int) bool {
	if to <= from || allowed == math.MaxInt {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// Each allowance is counted separately, so that an object whose status has grown can still be scaled down.
	hash := maphash.Bytes(b.seed, key) + uint64(allowed)
	if _, known := b.initialSizes[hash]; !known {
		b.initialSizes[hash] = from
	}
	return to-b.initialSizes[hash] <= allowed
}

// storedVersion returns the current version of a key, or nil.
func storedVersion(s *store.Store, key []byte) (version *store.Version) {
	_ = s.Scan(key, nil, 0, func(v *store.Version) bool { // A key that cannot be read counts as new.
		version = v
		return false
	})
	return version
}

// putsOf returns every put that a request may execute.
func putsOf(put *pb.PutRequest, txn *pb.TxnRequest) (puts []*pb.PutRequest) {
	if put != nil {
		puts = append(puts, put)
	}
	for _, op := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		puts = append(puts, putsOf(op.GetRequestPut(), op.GetRequestTxn())...)
	}
	return puts
}
