//go:build cluster

package upgrade

import (
	"fmt"
	"testing"

	"github.com/tripod-cluster/tripod/test/cluster"
)

// checkRestoreUndoesHardening restores a snapshot from before hardening on host 1. The admin kubeconfig must work
// afterwards on every peer, including those that follow without a command.
func checkRestoreUndoesHardening(t *testing.T, c cluster.Cluster, snapshot string, alreadyHardened bool) {
	wantStatus := "controld harden"
	if alreadyHardened {
		wantStatus = "standard profile"
	}
	_, err := c.Sh(t.Context(), 1, "controld snapshot restore --yes "+snapshot)
	must(t, err)
	for host := 1; host <= 3; host++ {
		eventually(t, fmt.Sprintf("host %d has the snapshot's profile and a working admin kubeconfig", host), func() error {
			_, err := c.Sh(t.Context(), host, "controld status | grep '"+wantStatus+"' && kubectl --kubeconfig /etc/controld/admin.kubeconfig get secrets -A")
			return err
		})
	}
}
