//go:build cluster

package upgrade

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// checkRestoreUndoesHardening restores a snapshot from before hardening on host 1. The admin kubeconfig must work
// afterwards on every peer, including those that follow without a command.
func checkRestoreUndoesHardening(t *testing.T, bed *testbed.Testbed, snapshot string) {
	bed.Host(1).Run(t, "controld snapshot restore --yes "+snapshot)
	for _, h := range bed.Peers() {
		h.Await(t, "controld status | grep 'standard profile' && kubectl get secrets -A")
	}
}
