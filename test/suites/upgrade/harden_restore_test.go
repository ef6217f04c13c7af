//go:build cluster

package upgrade

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// checkRestoreUndoesHardening restores a snapshot from before hardening on host 1, first without and then with the flag
// that undoes it. The admin kubeconfig must work afterwards on every peer, including those that follow without a command.
func checkRestoreUndoesHardening(t *testing.T, bed *testbed.Testbed, snapshot string) {
	bed.Host(1).Run(t, "controld snapshot restore --yes "+snapshot+" 2>&1", "The stricter security settings stay")
	bed.AwaitHealthy(t)
	for _, h := range bed.Peers() {
		h.Await(t, "controld status | grep 'cis profile' && kubectl get secrets -A")
	}
	bed.Host(1).Run(t, "controld snapshot restore --yes --roll-back-security "+snapshot)
	for _, h := range bed.Peers() {
		h.Await(t, "controld status | grep 'standard profile' && kubectl get secrets -A")
	}
}
