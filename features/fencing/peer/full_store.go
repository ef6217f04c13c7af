package peer

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/tripod-cluster/tripod/api/fencing"
)

// unrecordedPrefix begins the ID of a lease that was never stored, and that therefore cannot have been revoked.
const unrecordedPrefix = "unrecorded-"

// grantUnrecorded answers a request whose result, granted, could not be stored for lack of space. It deletes the node's
// record, which a full store still allows, so that no leader can fence the node. The returned lease has no witnesses,
// which makes the holder disarm it and keep its pods running.
func (m *Manager) grantUnrecorded(ctx context.Context, stored entry, request fencing.SyncRequest, granted fencing.Lease) (fencing.Lease, error) {
	if err := m.deleteRecord(ctx, stored); err != nil {
		return fencing.Lease{}, err
	}
	// The holder keeps its ID only if that lease was provably not revoked. With a new ID, an expired holder cleans up.
	id := request.Lease
	if id != granted.ID && !strings.HasPrefix(id, unrecordedPrefix) {
		id = unrecordedPrefix + rand.Text()
	}
	return fencing.Lease{ID: id, State: fencing.Active, Holder: request.Holder, Sequence: request.Sequence, Exempt: request.Exempt}, nil
}
