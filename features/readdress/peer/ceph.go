package peer

import (
	"context"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

const cephSteps = "move Ceph's daemons: correct the addresses in /etc/ceph/ceph.conf, and restart the OSDs. For one monitor, repeat `controld storage enable`. " +
	"For more, change Ceph's monitor map and run `controld storage connect` (see \"Change addresses\" in docs/storage/ceph-operations.md)"

// checkCeph refuses a planned move that would leave Ceph's daemons without their addresses. Once a peer's host has moved,
// it only adds a note, because `controld storage connect` needs the quorum that the move restores.
func (s *Service) checkCeph(ctx context.Context, status *readdressapi.ReaddressStatus, peers []peerView) error {
	if s.CheckCeph == nil {
		return nil
	}
	err := s.CheckCeph(ctx, slices.DeleteFunc(slices.Clone(status.Changes), func(c readdressapi.AddressChange) bool {
		return c.From == c.To || c.Kind != kindPeer && c.Kind != kindNode
	}))
	switch {
	case err == nil:
	case hasLostAddress(peers):
		status.Notes = append(status.Notes, fmt.Sprintf("Warning: %v. After this change, %s.", err, cephSteps))
	default:
		return fmt.Errorf("%w, and this command does not move Ceph. First change the hosts' addresses, and repeat this command if a peer has moved. Then %s", err, cephSteps)
	}
	return nil
}
