package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane"
	"github.com/tripod-cluster/tripod/controlplane/enroll"
	"github.com/tripod-cluster/tripod/pki"
)

// defaultBump is far above the revisions that are written between two snapshots.
const defaultBump = 1_000_000_000

// revisionFlags are how the revision goes on in a new cluster.
func revisionFlags(c *cobra.Command) *enroll.Revision {
	r := &enroll.Revision{}
	c.Flags().Int64Var(&r.Bump, "bump-revision", defaultBump, "raise the revision by this much, so that no client sees it go back")
	c.Flags().BoolVar(&r.MarkCompacted, "mark-compacted", true, "forget the history before the new revision, so that caches of clients start anew")
	return r
}

func restoreCommand(f *flags) *cobra.Command {
	var yes, skip, alone bool
	var keyFile, name string
	var place enroll.Place
	var rev *enroll.Revision
	c := &cobra.Command{
		Use: "restore SNAPSHOT", Short: "Replace the cluster by one that holds a snapshot", Args: cobra.ExactArgs(1),
		Long: "restore makes this host's peer the first of a new cluster that holds the snapshot, with\nthe certificates of the present one, and returns when it serves. Its leader tells the other\npeers; they put their state aside and follow. It is run on one peer only. The snapshot is\nchecked before anything is touched.\n" + whichSnapshot,
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			key, err := enroll.ReadRecoveryKey(c.InOrStdin(), keyFile)
			if err != nil {
				return err
			}
			path, done, err := fetch(c.Context(), cfg, args[0])
			if err != nil {
				return err
			}
			defer done()
			ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
			defer cancel()
			err = enroll.Restore(ctx, enroll.RestoreOptions{
				Config: cfg, ConfigPath: f.config, Path: path, SkipHashCheck: skip, Revision: *rev, Place: place, RecoveryKey: key, Name: name, Alone: alone, Yes: yes, Out: c.OutOrStdout(),
				Amend: controlplane.AmendRestoredState, Preview: controlplane.ReportReruns,
			})
			if err != nil || alone || key == "" {
				return err
			}
			return printJoinLines(ctx, c, []pki.Role{pki.RolePeer, pki.RoleNode}, 0)
		},
	}
	rev = revisionFlags(c)
	c.Flags().BoolVar(&skip, "skip-hash-check", false, "take a file without a checksum, or with a wrong one")
	c.Flags().BoolVar(&yes, "yes", false, "really replace the cluster")
	c.Flags().BoolVar(&alone, "alone", false, "for a drill on a spare host: no other peer, node or machine hears of it")
	c.Flags().StringVar(&keyFile, "recovery-key", "", "file with the cluster's recovery key, - for standard input: makes a host that is no peer one of the cluster in the snapshot")
	c.Flags().StringVar(&name, "name", "", "name of this peer, with --recovery-key (default: the host name in lower case)")
	c.Flags().StringVar(&place.Advertise, "advertise", "", "address at which other hosts reach this one (default: as before, or chosen from the routes)")
	c.Flags().StringVar(&place.VIP, "vip", "", "another virtual address than the cluster had, or none")
	return c
}
