package artifacts

import (
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/upkeep"
)

func TestDesiredState_PeerPasswordOnlyForPeers(t *testing.T) {
	w := desiredStateProvider{initialized: true, sharedState: upkeep.DesiredState{Apt: &upkeep.Apt{Password: "node"}}, peerApt: &upkeep.Apt{Password: "node", PeerPassword: "peer"}}
	for role, want := range map[upgrade.Role]string{upgrade.Peer: "peer", upgrade.Node: ""} {
		if got, err := w.waitForChange(t.Context(), upgrade.Host{Role: role, Name: "a"}, ""); err != nil || got.Apt.PeerPassword != want {
			t.Errorf("%s: got %+v, %v, want the peer password %q", role, got.Apt, err, want)
		}
	}
}
