package network

import (
	"net"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// portsSettleTime is how long after a pod has come or gone the network is synced. No pod waits for that sync: it drops
// the rules of removed ports and orphaned host ports, and updates the hints. Further pods do not postpone it.
const portsSettleTime = 5 * time.Second

// bridgeEvents separates changes of the pod bridge from the updates that the kernel sends for it whenever a port is
// added or removed. A sync inspects every pod, so one for each port would make the cost of starting pods quadratic.
type bridgeEvents struct {
	mu            sync.Mutex
	settings      bridgeSettings
	portChangedAt time.Time // of the first update that is owed a sync, or zero
}

type bridgeSettings struct {
	index, mtu  int
	up, deleted bool
}

// record takes an update of the bridge, and reports whether it needs a sync at once.
func (b *bridgeEvents) record(u netlink.LinkUpdate, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	link, previous := u.Attrs(), b.settings
	b.settings = bridgeSettings{index: link.Index, mtu: link.MTU, up: link.Flags&net.FlagUp != 0, deleted: u.Header.Type == unix.RTM_DELLINK}
	if b.portChangedAt.IsZero() {
		b.portChangedAt = now
	}
	return b.settings != previous
}

// settled returns true once for all updates so far, when the first of them is portsSettleTime old.
func (b *bridgeEvents) settled(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.portChangedAt.IsZero() || now.Sub(b.portChangedAt) < portsSettleTime {
		return false
	}
	b.portChangedAt = time.Time{}
	return true
}
