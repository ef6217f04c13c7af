package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/restore/restorestate/amend"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// defaultRevisionBump is far more than the number of revisions that a cluster writes between two snapshots.
const defaultRevisionBump = 1_000_000_000

// revisionFlags adds the flags that set the store revision of a restored or recovered cluster.
func revisionFlags(c *cobra.Command) *enroll.Revision {
	r := &enroll.Revision{}
	c.Flags().Int64Var(&r.Bump, "bump-revision", defaultRevisionBump, "increase the store revision by this amount, so that clients never see it decrease")
	c.Flags().BoolVar(&r.MarkCompacted, "mark-compacted", true, "mark earlier revisions as compacted, so that clients rebuild their caches")
	return r
}

// clusterRestoreResult is the JSON output of a restore of the cluster or the site.
type clusterRestoreResult struct {
	// Source is the snapshot or the backup set.
	Source string `json:"source"`
	Alone  bool   `json:"alone,omitempty"`
	// Incomplete reports that the cluster runs, but that a protective step of the restore has failed.
	Incomplete bool `json:"incomplete,omitempty"`
	// Tokens has a node token after a restore with the recovery key, whose other hosts may be new too.
	Tokens map[pki.Role]membershipapi.TokenResponse `json:"tokens,omitempty"`
}

// printClusterRestore ends the output of a restore after which the cluster runs.
func printClusterRestore(ctx context.Context, c *cobra.Command, result clusterRestoreResult, withTokens bool) (err error) {
	switch {
	case withTokens && cli.JSON(c):
		result.Tokens, err = createJoinTokens(ctx, []pki.Role{pki.RoleNode}, membershipapi.TokenRequest{})
	case withTokens:
		err = printJoinCommand(ctx, c, membershipapi.TokenRequest{Role: pki.RoleNode})
	}
	if err != nil {
		return fmt.Errorf("the cluster is restored, but its join token could not be created: %w: run `controld token`", err)
	}
	if err := cli.Print(c, result, nil); err != nil {
		return err
	}
	if result.Incomplete {
		return cli.Exit(cli.ExitDegraded, enroll.ErrIncomplete)
	}
	return nil
}

// endRestoredUpgrade cancels an upgrade that was running in the snapshot. It returns false after a warning.
func endRestoredUpgrade(ctx context.Context, c *cobra.Command) bool {
	err := cancelRestoredUpgrade(ctx, admin, cli.ProgressWriter(c))
	if err != nil {
		c.PrintErrf("warning: if `controld status` reports a stopped upgrade, run `controld upgrade cancel`: %v\n", err)
	}
	return err == nil
}

// finishSnapshotRestore runs the steps of `snapshot restore` that need the new cluster, and prints the result.
func finishSnapshotRestore(c *cobra.Command, snapshot string, o enroll.RestoreOptions, incomplete bool) error {
	result := clusterRestoreResult{Source: snapshot, Alone: o.Alone, Incomplete: incomplete}
	if o.Alone {
		return printClusterRestore(c.Context(), c, result, false)
	}
	ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
	defer cancel()
	if !endRestoredUpgrade(ctx, c) {
		result.Incomplete = true
	}
	if o.Config.HasBackupDestination() && o.RecoveryKey != "" { // On an existing peer, the backups continue by themselves.
		c.PrintErrln("warning: on a new host, backups are stopped until you run `controld backup init --recovery-key FILE --take-over`")
	}
	return printClusterRestore(ctx, c, result, o.RecoveryKey != "")
}

func restoreCommand(f *flags) *cobra.Command {
	var skip, alone, discardSecrets, rollBackSecurity, allowUnauthenticated bool
	var keyFile, name string
	var place enroll.Place
	var rev *enroll.Revision
	var partial namespaceRestore
	c := cli.Disruptive(&cobra.Command{
		Use:   "restore SNAPSHOT",
		Short: "Restore the cluster or one namespace from a snapshot",
		Long: "Replace the cluster with a new one that has the snapshot's data and the current\n" +
			"certificates, and wait until it serves. This host becomes the first peer. The\n" +
			"other peers set their data aside and rejoin automatically, so run the command on\n" +
			"one peer only. The snapshot is decrypted and authenticated before any change.\n" +
			"Keys, revoked access, stricter security settings and finished Jobs are not rolled\n" +
			"back. The exit code is 2 if the cluster runs, but some of its state could not be\n" +
			"checked or kept.\n\n" +
			"With --namespace, the cluster keeps running. The namespace's deleted objects are\n" +
			"created again, its changed objects are reverted, and newer objects are kept.\n" +
			"PVCs are bound to their old volumes if those still exist. The exit code is then\n" +
			"2 if the restore ended with warnings, for example about a deleted volume.\n\n" +
			whichSnapshot,
		Example: `  # Restore on an existing peer
  controld snapshot restore /mnt/backup/cluster.db --yes

  # Restore on a new host after all peers are lost
  controld snapshot restore /mnt/backup/cluster.db --recovery-key recovery.key --yes

  # Preview the restore of one namespace
  controld snapshot restore /mnt/backup/cluster.db --namespace shop --dry-run`,
		ValidArgsFunction: f.completeSnapshots,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			isPartial, err := restoresNamespace(c)
			if err != nil {
				return err
			}
			if isPartial && rollBackSecurity {
				return errors.New("--roll-back-security applies only to a restore of the whole cluster: leave it out when you use --namespace")
			}
			if isPartial {
				partial.source.keyFile, partial.source.skipHashCheck, partial.source.discardSecrets = keyFile, skip, discardSecrets
				partial.source.allowUnauthenticated = allowUnauthenticated
				return partial.run(c, f, args[0])
			}
			cfg, err := f.load()
			if err != nil {
				return err
			}
			if !alone { // A test restore runs without some of the settings.
				if err := f.checkEnrollment(withoutMissingKeys(cfg)); err != nil {
					return err
				}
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
			o := enroll.RestoreOptions{
				Config: cfg, ConfigPath: f.config, Path: path, SkipHashCheck: skip, Revision: *rev, Place: place, RecoveryKey: key, Name: name,
				Unwrap: snapshotKeys(c, cfg, key, allowUnauthenticated).Unwrap,
				Alone:  alone, DiscardUnreadableSecrets: discardSecrets, RollBackSecurity: rollBackSecurity,
				Amend: amend.State, ReadLiveState: supportbundle.ReadRaftCopy, CheckSettings: daemon.CheckFeatureGates,
			}
			restored, err := confirmAndEnroll(c, func(ctx context.Context, out io.Writer, confirmed, dryRun bool) error {
				o.Yes, o.DryRun, o.Out = confirmed, dryRun, out
				return enroll.Restore(ctx, o)
			})
			incomplete := errors.Is(err, enroll.ErrIncomplete)
			if !restored && !incomplete {
				return err
			}
			return finishSnapshotRestore(c, args[0], o, incomplete)
		},
	})
	rev = revisionFlags(c)
	partial.addFlags(c)
	addAllowUnauthenticatedFlag(c, &allowUnauthenticated)
	c.Flags().BoolVar(&skip, "skip-hash-check", false, "accept a snapshot whose checksum is missing or wrong")
	c.Flags().BoolVar(&discardSecrets, "discard-unreadable-secrets", false, "restore without the Secrets whose encryption key is lost")
	c.Flags().BoolVar(&rollBackSecurity, "roll-back-security", false, "also undo the hardening, and the removal of access, that happened after the snapshot")
	c.Flags().BoolVar(&alone, "alone", false, "test the restore on a spare host, without contacting other peers, nodes or backup destinations")
	c.Flags().StringVar(&keyFile, "recovery-key", "", "file with the recovery key, or - for standard input; needed on a host that is not a peer")
	c.Flags().StringVar(&name, "name", "", "name of this peer, with --recovery-key (default: the host name in lower case)")
	c.Flags().StringVar(&place.Advertise, "advertise", "", "address at which other hosts reach this one (default: the previous address, or chosen from the routes)")
	c.Flags().StringVar(&place.VIP, "vip", "", "new virtual IP, or 'none' (default: keep the cluster's virtual IP)")
	return c
}
