package networksapi

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// Await waits until every peer and node uses the cluster's CIDRs, and shows which host it is waiting for. It tolerates errors,
// because the local peer restarts meanwhile. change begins its error.
func (c Client) Await(ctx context.Context, change string, show func(string)) (NetworksStatus, error) {
	for pending := "this peer"; ; {
		if s, err := c.Networks(ctx); err == nil {
			if len(s.Waiting) == 0 {
				return s, nil
			}
			pending = s.Waiting[0]
			show("waiting for " + pending)
		}
		if !delay.Sleep(ctx, time.Second) {
			return NetworksStatus{}, fmt.Errorf("%s, but %s does not use it yet: the rollout continues as long as all peers are running; see `controld status`, `controld networks`, and the journal of a waiting peer", change, pending)
		}
	}
}
