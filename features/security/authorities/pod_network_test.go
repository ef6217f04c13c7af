package authorities

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestNext_NeverShrinksThePodNetwork(t *testing.T) {
	small, large := peer.DefaultCluster(), peer.DefaultCluster()
	large.ClusterCIDR = "10.240.0.0/12"
	known := []pki.Generation{{Number: 1}}
	next := func(local, stored peer.Cluster, leading bool) *seal.Contents {
		return Next(Observation{Now: time.Now(), Leading: leading, Known: known, Cluster: local, Document: &seal.Contents{Cluster: stored, Authorities: known},
			Behind: []string{"b"}}).Write // A peer that is behind prevents a rotation.
	}
	for _, leading := range []bool{false, true} {
		if got := next(small, large, leading); got != nil {
			t.Errorf("leading %v, before the peer's restart: got a write of %v, want none", leading, got.Cluster)
		}
		if got := next(large, small, leading); got == nil || got.Cluster != large {
			t.Errorf("leading %v, after a restore: the larger network was not written back", leading)
		}
	}
}
