package peer

import (
	"cmp"
	"slices"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

// MarkRestored makes the peers that follow a restore adopt this peer's virtual IP. cluster is the ID of the new cluster.
// controld must not be running.
func MarkRestored(stateDir string, cluster uint64) error {
	state, err := Open(stateDir, peer.Identity{})
	if err != nil {
		return err
	}
	return state.recordVIPCluster(cluster)
}

// adoptRestoredVIP takes the virtual IP from a peer that has the one of the restored cluster. Both must have applied the
// same moves, because the virtual IP otherwise differs on purpose.
func (u *PeerUpdater) adoptRestoredVIP(peers []peerView) (restart bool, err error) {
	u.State.requestMu.Lock()
	defer u.State.requestMu.Unlock()
	stored, running, cluster := u.State.get(), u.State.identity, u.Raft.ClusterID()
	i := slices.IndexFunc(peers, func(p peerView) bool {
		return p.VIPCluster == cluster && p.Serving && p.Settings != nil && p.lastApplied().ID == stored.lastApplied().ID
	})
	if i < 0 || cluster == 0 || stored.VIPCluster == cluster || u.restarting {
		return false, nil
	}
	vip := peers[i].Settings.VIP
	if running.Cluster.VIP == vip {
		return false, u.State.recordVIPCluster(cluster)
	}
	var mappings []addressmap.Mapping
	// There is no mapping from no virtual IP or to another IP family, so the kubeconfigs stay unchanged then.
	if mapping, err := addressmap.Parse([]string{running.Cluster.VIP + "=" + cmp.Or(vip, running.Address)}); err == nil {
		mappings = append(mappings, mapping)
	}
	err = u.prepareRestart(running.Address, vip, mappings)
	u.restarting = err == nil
	return u.restarting, err
}
