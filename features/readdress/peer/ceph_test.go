package peer

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestSubmit_CephRefusesOnlyAPlannedMove(t *testing.T) {
	s := newSite(t)
	inUse := errors.New("the address is in use")
	submit := func() (readdressapi.ReaddressStatus, error) {
		service := s.peers[0].service()
		service.CheckCeph = func(_ context.Context, hosts []readdressapi.AddressChange) error {
			if len(hosts) != len(s.peers) {
				t.Errorf("got the changes %+v, want only those of the peers", hosts)
			}
			return inUse
		}
		return service.submit(t.Context(), readdressapi.ReaddressRequest{Mapping: []string{siteMapping}})
	}
	_, err := submit()
	expectError(t, err, "ceph-operations.md")
	if moves := s.peers[0].State.get().History.Moves; len(moves) > 0 {
		t.Errorf("got the moves %v after a refusal, want none", moves)
	}
	prerequisite.Programs(t, "ip")
	t.Cleanup(func() { must(t, exec.Command("ip", "link", "delete", "site0").Run()) })
	must(t, exec.Command("sh", "-ec", "ip link add site0 up type veth peer site1; ip link set site1 up; ip address add 198.51.100.11/24 dev site0").Run())
	s.move(newNet, s.peers...)
	status, err := submit()
	if err != nil || !strings.Contains(fmt.Sprint(status.Notes), "controld storage connect") {
		t.Errorf("got %q and %v after the hosts have moved, want a note with the steps", status.Notes, err)
	}
	s.settle()
	s.expectAt(newNet)
}
