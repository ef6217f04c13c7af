package bootstrap

import (
	"testing"

	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedNodeIdentity_OpensWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		paths := Paths{Root: host.NodeDir}
		_, _, err := paths.LoadCA()
		host.Must(err)
		client, err := LoadPair(paths.ClientCert())
		host.Must(err)
		joined, _ := readJoinMarker(host.Root + "/etc/noded")
		host.WantWhole(host.Read(host.Root+"/etc/noded/joined.json"), joined)
		if name, err := NodeName(client); err != nil || name != joined.Node || len(paths.CertifiedAddresses()) == 0 {
			t.Errorf("got certificates for %q at %v (%v), want %q and its address", name, paths.CertifiedAddresses(), err, joined.Node)
		}
		host.WantWhole(host.Read(host.NodeDir+"/pki/machine.json"), paths.recordedIdentity())
		ranges, err := paths.LoadNetworks()
		host.Must(err)
		host.WantWhole(host.Read(host.NodeDir+"/networks.json"), ranges)
		set, err := peers.Open(paths.Peers())
		host.Must(err)
		if got := set.Candidates(); len(got) < 3 {
			t.Errorf("got the peers %v, want all three", got)
		}
	})
}
