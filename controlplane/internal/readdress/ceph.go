package readdress

import (
	"context"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

const cephSteps = "change the addresses in /etc/ceph/ceph.conf and in Ceph's monitor map, restart Ceph's daemons, and run `controld storage connect` " +
	"with the new monitors (see docs/storage/ceph-operations.md)"

// checkCeph refuses a planned move that would leave Ceph's daemons without their addresses. Once a peer's host has moved,
// it only adds a note, because `controld storage connect` needs the quorum that the move restores.
func (s *Service) checkCeph(ctx context.Context, status *peer.ReaddressStatus, peers []peerView) error {
	if s.CheckCeph == nil {
		return nil
	}
	err := s.CheckCeph(ctx, slices.DeleteFunc(slices.Clone(status.Changes), func(c peer.AddressChange) bool {
		return c.From == c.To || c.Kind != kindPeer && c.Kind != kindNode
	}))
	switch {
	case err == nil:
	case hasLostAddress(peers):
		status.Notes = append(status.Notes, fmt.Sprintf("Warning: %v. After this change, %s.", err, cephSteps))
	default:
		return fmt.Errorf("%w, and this command does not move Ceph. Either add the new addresses to the hosts, %s, or move the hosts first and Ceph last. "+
			"Repeat this command when Ceph or a peer's host has moved", err, cephSteps)
	}
	return nil
}
