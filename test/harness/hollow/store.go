package hollow

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

const (
	storeBatchDelay = 250 * time.Millisecond
	storeTimeout    = 10 * time.Second
)

// Store gives direct access to the control plane's store. Cluster.Load and quiet nodes use it.
type Store struct {
	// Write stores values by key in one transaction, and returns its revision. It is called concurrently.
	Write func(ctx context.Context, values map[string][]byte) (revision int64, err error)
	// The batch sizes are the largest numbers of keys in a transaction, for new objects and for Lease renewals.
	LoadBatchSize, RenewalBatchSize int
}

// storeWriter combines the writes of many nodes into transactions.
type storeWriter struct {
	Store
	batchSize      int
	ctx            context.Context
	recentRevision atomic.Int64

	mu   sync.Mutex
	open *storeBatch
}

type storeBatch struct {
	values     map[string][]byte
	full, done chan struct{}
	revision   int64
	err        error
}

// put stores an object, and returns its resource version.
func (w *storeWriter) put(key, apiVersion string, o testpods.Message) (string, error) {
	value := testpods.EncodeAs(apiVersion, o)
	w.mu.Lock()
	if w.open == nil {
		w.open = &storeBatch{values: map[string][]byte{}, full: make(chan struct{}), done: make(chan struct{})}
		go w.commit(w.open)
	}
	batch := w.open
	if batch.values[key] = value; len(batch.values) >= w.batchSize {
		w.open = nil
		close(batch.full)
	}
	w.mu.Unlock()
	<-batch.done
	return strconv.FormatInt(batch.revision, 10), batch.err
}

func (w *storeWriter) commit(batch *storeBatch) {
	defer close(batch.done)
	select {
	case <-batch.full:
	case <-time.After(storeBatchDelay):
	}
	w.mu.Lock()
	if w.open == batch {
		w.open = nil
	}
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(w.ctx, storeTimeout)
	defer cancel()
	if batch.revision, batch.err = w.Write(ctx, batch.values); batch.err == nil {
		w.recentRevision.Store(batch.revision)
	}
}
