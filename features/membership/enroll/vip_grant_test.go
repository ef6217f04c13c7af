package enroll

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

// reloadingSystemd passes each reload to a function.
type reloadingSystemd struct {
	stoppedSystemdUnit
	reload func() error
}

func (s reloadingSystemd) ReloadContext(context.Context) error { return s.reload() }

func TestSyncVIPGrant_FollowsThePeersVirtualIP(t *testing.T) {
	enterIsolatedNamespaces(t)
	c := peer.Default()
	c.StateDir = t.TempDir()
	peerID, err := peer.NewID()
	must(t, err)
	for i, step := range []struct {
		vip                     string
		reloadErr               error
		wantReload, wantGranted bool
	}{
		{vip: ""},
		{vip: "192.0.2.10", reloadErr: errors.New("timeout"), wantReload: true},
		{vip: "192.0.2.10", wantReload: true, wantGranted: true},
		{vip: "192.0.2.11", wantGranted: true},
		{vip: "", wantReload: true},
	} {
		id := peer.Identity{Name: "a", ID: peerID, Address: hostAddress, Phase: peer.PhaseMember, Cluster: peer.DefaultCluster()}
		id.Cluster.VIP = step.vip
		must(t, peer.WriteIdentity(c.StateDir, id))
		reloaded := false
		connectSystemd = func(context.Context) (systemd, error) {
			return reloadingSystemd{reload: func() error { reloaded = true; return step.reloadErr }}, nil
		}
		err := SyncVIPGrant(t.Context(), c)
		_, statErr := os.Stat(vipDropIn)
		if granted := statErr == nil; !errors.Is(err, step.reloadErr) || reloaded != step.wantReload || granted != step.wantGranted {
			t.Errorf("step %d: got %v, reloaded %v and granted %v, want %+v", i, err, reloaded, granted, step)
		}
	}
}
