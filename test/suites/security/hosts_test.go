//go:build cluster

package security

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// bed is the testbed of the current top-level test.
var bed *testbed.Testbed

// bootHosts sets bed to n hosts that have controld and kubectl installed, and no cluster. Unlike spare hosts, they lack
// noded and containerd, so the tests also cover peers that are not nodes.
func bootHosts(t *testing.T, n int) {
	t.Helper()
	bed = testbed.New(t, testbed.Spec{WaitLimit: 3 * time.Minute, Images: []string{"web", "client", "nginx"}, Env: []string{"FLEET_PACKAGES=controld kubectl"}})
	testbed.Must(t, bed.Fleet.Up(t.Context(), n))
}

// addNode installs noded on a host, and joins it to host 1's cluster.
func addNode(t *testing.T, h testbed.Host) {
	t.Helper()
	h.Run(t, "apt-get install -y -qq noded")
	h.JoinNode(t, bed.Host(1))
}
