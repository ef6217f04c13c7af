package peer

import (
	"strconv"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/upgrade"
)

func TestDesiredState_PeerPasswordOnlyForPeers(t *testing.T) {
	w := desiredStateProvider{initialized: true, sharedState: upkeepapi.DesiredState{Apt: &upkeepapi.Apt{Password: "node"}}, peerApt: &upkeepapi.Apt{Password: "node", PeerPassword: "peer"}}
	for role, want := range map[upgrade.Role]string{upgrade.Peer: "peer", upgrade.Node: ""} {
		if got, err := w.waitForChange(t.Context(), upgrade.Host{Role: role, Name: "a"}, ""); err != nil || got.Apt.PeerPassword != want {
			t.Errorf("%s: got %+v, %v, want the peer password %q", role, got.Apt, err, want)
		}
	}
}

func TestDesiredState_WakesEveryAffectedHostAndFewOthers(t *testing.T) {
	var hosts []upgrade.Host
	for i := range 10 {
		hosts = append(hosts, upgrade.Host{Role: upgrade.Node, Name: strconv.Itoa(i)})
	}
	d := desiredStateProvider{}
	for i, step := range []struct {
		stage  upgrade.Stage
		at     int
		images bool
		want   string
	}{
		{upgrade.Done, 0, false, "0123456789"}, {upgrade.Done, 0, false, ""},
		{upgrade.Preflight, 0, false, "0123456789"}, {upgrade.Preflight, 0, false, ""},
		{upgrade.Install, 0, false, "0123456789"}, {upgrade.Reboot, 0, false, "0"}, {upgrade.Install, 1, false, "01"},
		{upgrade.Install, 1, true, "0123456789"},
	} {
		var signals []<-chan struct{}
		for _, h := range hosts {
			signals = append(signals, d.changeSignal(h))
		}
		d.setDesiredState(upkeepapi.DesiredState{Images: step.images}, nil, upgrade.Plan{Hosts: hosts, Stage: step.stage, At: step.at})
		got := ""
		for j, signal := range signals {
			select {
			case <-signal:
				got += hosts[j].Name
			default:
			}
		}
		if got != step.want {
			t.Errorf("step %d: got the hosts %q woken, want %q", i, got, step.want)
		}
	}
}
