package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedState_OpensWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		stored := host.Read(host.PeerDir + "/readdress.json")
		identity, err := peer.ReadIdentity(host.PeerDir)
		host.Must(err)
		state, err := Open(host.PeerDir, identity)
		host.Must(err)
		host.WantWhole(stored, state.get())
	})
}
