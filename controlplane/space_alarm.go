package controlplane

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/store"
)

// storeQuota is the maximum size of keys, values and their history, in bytes. Every peer holds them in memory.
const storeQuota = 4 << 30

// spaceCheckInterval is how often the leader checks whether a full store has free space again.
const spaceCheckInterval = 10 * time.Second

// clearSpaceAlarm clears the NOSPACE alarm once the store has free space again. An operator who deletes objects may not know
// about etcd alarms, or may have no etcdctl.
func (p *Peer) clearSpaceAlarm(ctx context.Context, ready func()) error {
	ready()
	t := time.NewTicker(spaceCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		rctx, cancel := context.WithTimeout(ctx, spaceCheckInterval)
		ended, err := store.Relieve(rctx, p.node, p.store, storeQuota)
		cancel()
		switch {
		case err != nil && ctx.Err() == nil:
			p.log.Warn("the store has free space again, but the NOSPACE alarm cannot be cleared; retrying", "error", err)
		case ended:
			p.log.Info("the store has free space again and accepts writes", "bytes", p.store.Size())
		}
	}
}
