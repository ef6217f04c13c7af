package enroll

import (
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
)

// SettingsCheck returns an error if controld would not start with a configuration in a cluster of the given Kubernetes
// version. A join and a restore learn that version only from the cluster or the snapshot. A nil check accepts everything.
type SettingsCheck func(peer.Config, kubeversion.Minor) error

// run accepts the version 0, which stands for a peer that does not tell its cluster's version.
func (check SettingsCheck) run(c peer.Config, minor kubeversion.Minor) error {
	if check == nil || minor == 0 {
		return nil
	}
	if err := check(c, minor); err != nil {
		return fixableError{"controld would not start in this cluster: " + err.Error(), "correct controld.yaml, and run the command again"}
	}
	return nil
}

// checkVersion returns an error unless this program, with its configuration, can serve the snapshot's Kubernetes version.
func (o *RestoreOptions) checkVersion(snapshot records.Store) error {
	if err := clusterversion.Check(snapshot); err != nil {
		return err
	}
	version, _, err := clusterversion.Read(snapshot)
	if err != nil {
		return err
	}
	return o.CheckSettings.run(o.Config, version.Minor)
}
