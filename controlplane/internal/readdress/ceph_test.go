package readdress

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

func TestSubmit_CephRefusesOnlyAPlannedMove(t *testing.T) {
	s := newSite(t)
	inUse := errors.New("the address is in use")
	submit := func() (peer.ReaddressStatus, error) {
		service := s.peers[0].service()
		service.CheckCeph = func(_ context.Context, hosts []peer.AddressChange) error {
			if len(hosts) != len(s.peers) {
				t.Errorf("got the changes %+v, want only those of the peers", hosts)
			}
			return inUse
		}
		return service.submit(t.Context(), peer.ReaddressRequest{Mapping: []string{siteMapping}})
	}
	_, err := submit()
	expectError(t, err, "ceph-operations.md")
	if moves := s.peers[0].State.get().History.Moves; len(moves) > 0 {
		t.Errorf("got the moves %v after a refusal, want none", moves)
	}
	s.move(newNet, s.peers...)
	status, err := submit()
	if err != nil || !strings.Contains(fmt.Sprint(status.Notes), "controld storage connect") {
		t.Errorf("got %q and %v after the hosts have moved, want a note with the steps", status.Notes, err)
	}
	s.settle()
	s.expectAt(newNet)
}
