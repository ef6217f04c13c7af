package main

import (
	"sync"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
)

func addAllowUnauthenticatedFlag(c *cobra.Command, allow *bool) {
	c.Flags().BoolVar(allow, "allow-unauthenticated", false, "accept a snapshot that cannot be proved to come from the cluster, such as a plain etcd file")
}

// snapshotKeys returns this host's keys and the recovery key, which may be empty. With allowUnauthenticated, a snapshot
// of unproven origin causes a warning instead of an error.
func snapshotKeys(c *cobra.Command, cfg peer.Config, recoveryKey string, allowUnauthenticated bool) snapshot.Keys {
	var warning sync.Once // A command may read the file several times.
	return snapshot.Keys{StateDir: cfg.StateDir, Dir: cfg.SnapshotDirectory, RecoveryKey: recoveryKey, Accept: func(reason error) bool {
		if allowUnauthenticated {
			warning.Do(func() { c.PrintErrf("warning: %v\n", reason) })
		}
		return allowUnauthenticated
	}}
}
