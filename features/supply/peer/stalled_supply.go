package peer

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/supply"
)

// supplyStallTime is how long a peer that lacks items may store nothing before the other peers report it. It is
// normal to lack items for a while after a join or `controld supply add`.
const supplyStallTime = 2 * time.Minute

// supplyStallDetector finds the other peers whose copy of the supply is incomplete and does not grow. The zero value
// is ready to use, and it is safe for concurrent use.
type supplyStallDetector struct {
	mu         sync.Mutex
	incomplete map[string]supplyProgress // by peer name
}

type supplyProgress struct {
	usedBytes int64
	since     time.Time
}

// warnings asks those of others that are reachable, and names the ones that do not answer.
func (d *supplyStallDetector) warnings(ctx context.Context, others []supply.Peer, peers []peer.PeerStatus) []health.Warning {
	ctx, cancel := context.WithTimeout(ctx, 2500*time.Millisecond)
	defer cancel()
	found := make([][]health.Warning, len(others))
	var wg sync.WaitGroup
	for i, other := range others {
		if slices.ContainsFunc(peers, func(p peer.PeerStatus) bool { return p.Name == other.Name && p.Reachable }) {
			wg.Go(func() {
				if status, err := other.BlobStoreStatus(ctx); err != nil {
					found[i] = []health.Warning{feature.Unchecked(other.Name, "the supply of peer "+other.Name, err)}
				} else if d.isStalled(status) {
					found[i] = health.FromMessages(health.SupplyIncomplete, other.Name, status.Problem().Error())
				}
			})
		}
	}
	wg.Wait()
	return slices.Concat(found...)
}

// isStalled records a peer's status, and reports whether it has lacked items without progress for supplyStallTime.
func (d *supplyStallDetector) isStalled(status supply.BlobStoreStatus) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if status.Problem() == nil {
		delete(d.incomplete, status.Name)
		return false
	}
	if d.incomplete == nil {
		d.incomplete = map[string]supplyProgress{}
	}
	if last, known := d.incomplete[status.Name]; !known || last.usedBytes != status.Used {
		d.incomplete[status.Name] = supplyProgress{usedBytes: status.Used, since: time.Now()}
	}
	return time.Since(d.incomplete[status.Name].since) >= supplyStallTime
}
