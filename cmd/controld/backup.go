package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/configured"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const backupSetHelp = "SET is an ID that `controld backup list` shows, or latest."

var completeBackupSets = cli.Positional(cli.Names(listBackupSets, func(s sitebackup.SetInfo) string { return s.ID }))

func backupCommand(f *flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup",
		Short: "Back up and restore the site with its volumes and images",
		Long: "A backup set holds a cluster snapshot, the data of the volumes, the supply and\n" +
			"the hosts' configuration files. By default, the leader creates one every night,\n" +
			"without the supply, and keeps it on two of the site's own hosts.\n\n" +
			"To survive the loss of the whole site, set backupDirectory, backupS3 or backupSSH\n" +
			"in controld.yaml on one peer, run `systemctl reload controld`, and then run\n" +
			"`controld backup init`.",
		Example: `  controld backup init --recovery-key recovery.key
  controld backup create
  controld backup list`,
	}
	c.AddCommand(backupInitCommand(), backupCreateCommand(), backupListCommand(f), backupVerifyCommand(), backupRestoreCommand(f),
		backupLsCommand(), backupGetCommand(), backupStatusCommand(), backupCancelCommand(), backupPinCommand(), backupUnpinCommand(), backupDeleteCommand())
	return c
}

func backupInitCommand() *cobra.Command {
	var keyFile string
	var request sitebackup.InitRequest
	c := cli.Changing(&cobra.Command{
		Use:   "init",
		Short: "Prepare the backup destination",
		Long: `Prepare the configured destination, and make the recovery key a password of its
backups. The cluster does not store the key. Existing sets are kept. Run the
command for each new disk, and after a change of the recovery key.

Only one cluster may write to a destination. After a restore or recovery on the
same peers, the new cluster continues by itself. On new hosts, it needs
--take-over. That flag also lets it delete the sets that are listed as inherited.`,
		Example: `  controld backup init --recovery-key recovery.key
  controld backup init --recovery-key recovery.key --take-over`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if keyFile == "" {
				return errors.New("--recovery-key is required: name a file with the key that `controld init` printed")
			}
			key, err := enroll.ReadRecoveryKey(c.InOrStdin(), keyFile)
			if err != nil {
				return err
			}
			if key, err = seal.ExtractRecoveryKeys(key); err != nil {
				return fmt.Errorf("--recovery-key %s: %w", keyFile, err)
			}
			request.RecoveryKey = sitebackup.Secret(key)
			if err := hostapi.Do(c.Context(), admin, sitebackup.InitRoute, request); err != nil {
				return err
			}
			return cli.Print(c, nil, cli.Text("The destination is ready. Remove the recovery key from this host, and run `controld backup create`.\n"))
		},
	})
	c.Flags().StringVar(&keyFile, "recovery-key", "", "file with the cluster's recovery key, or - for standard input")
	c.Flags().BoolVar(&request.TakeOver, "take-over", false, "replace another cluster as the only one that may write to the destination")
	c.Flags().BoolVar(&request.AllowUnauthenticated, "allow-unauthenticated", false, "accept existing backups that neither the CAs nor the recovery key can authenticate")
	return c
}

func backupListCommand(f *flags) *cobra.Command {
	return cli.Reporting(&cobra.Command{
		Use:   "list [SET]",
		Short: "List the backup sets, or the volumes of one set",
		Long: `List the sets at the destination, newest first. A set is partial if it lacks a
volume that has not opted out, an image, a package or a host's configuration.
It is damaged if a verification found a fault. On a host that is not a peer, the
command reads the destination in controld.yaml directly.

` + backupSetHelp,
		Example: `  controld backup list
  controld backup list latest`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeBackupSets,
		RunE: func(c *cobra.Command, args []string) error {
			sets, err := f.listBackupSetsOnAnyHost(c.Context())
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return cli.Print(c, sitebackup.SetList{Sets: sets}, func(w io.Writer) error { return printBackupSets(w, sets) })
			}
			set, err := catalog.Select(sets, args[0])
			if err != nil {
				return err
			}
			return cli.Print(c, sitebackup.SetList{Sets: []sitebackup.SetInfo{set}}, func(w io.Writer) error { return printBackupSet(w, set) })
		},
	})
}

func listBackupSets(ctx context.Context) ([]sitebackup.SetInfo, error) {
	list, err := hostapi.Call(ctx, admin, sitebackup.ListRoute, hostapi.None{})
	return list.Sets, err
}

func findBackupSet(ctx context.Context, idOrLatest string) (sitebackup.SetInfo, error) {
	sets, err := listBackupSets(ctx)
	if err != nil {
		return sitebackup.SetInfo{}, err
	}
	return catalog.Select(sets, idOrLatest)
}

func (f *flags) listBackupSetsOnAnyHost(ctx context.Context) ([]sitebackup.SetInfo, error) {
	cfg, err := f.load()
	if err != nil {
		return nil, err
	}
	if _, err := peer.ReadIdentity(cfg.StateDir); !errors.Is(err, peer.NoIdentity) {
		return listBackupSets(ctx)
	}
	if !cfg.HasBackupDestination() {
		return nil, f.noDestinationError()
	}
	store, err := configured.Open(cfg)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	if _, err := catalog.ReadMarkerOrCopy(ctx, store); errors.Is(err, catalog.ErrNotInitialized) {
		return nil, fmt.Errorf("%s has no backups: %s (the destination is set in %s)", store, catalog.Advice(err), f.config)
	} else if err != nil {
		return nil, err
	}
	return catalog.Catalog{Store: store}.Sets(ctx)
}

// noDestinationError is for a host that is not a peer, which cannot know where the on-site backups are.
func (f *flags) noDestinationError() error {
	return fmt.Errorf("no backup destination is configured: set backupDirectory, backupS3 or backupSSH in %s; "+
		"for the default backups, copy /var/lib/controld/%s or /var/lib/noded/%[2]s from a host that has them to /var/backups/tripod, "+
		"and set backupDirectory to that", f.config, sitebackup.OnSiteDir)
}

func backupStatusCommand() *cobra.Command {
	return cli.Reporting(&cobra.Command{
		Use:   "status",
		Short: "Show the progress of backups and the age of each volume's backup",
		Long: "Show the current or last backup and verification, each volume's last good\n" +
			"backup, and unfinished restores. The command exits with 0 even if they have\n" +
			"failed, so use `controld status` for monitoring.",
		Example: "  controld backup status",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := hostapi.Call(c.Context(), admin, sitebackup.StatusRoute, hostapi.None{})
			if err != nil {
				return err
			}
			return cli.Print(c, status, func(w io.Writer) error { return printBackupStatus(w, status) })
		},
	})
}

func backupDeleteCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:               "delete SET",
		Short:             "Delete a backup set and free its space",
		Long:              "Delete a set, and the data that no other set uses. This also works when the\ndestination is full.\n\n" + backupSetHelp,
		Example:           "  controld backup delete 20270102-020000 --yes",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeBackupSets,
		RunE: func(c *cobra.Command, args []string) error {
			sets, err := listBackupSets(c.Context())
			if err != nil {
				return err
			}
			set, err := catalog.Select(sets, args[0]) // A set that is created during the prompt must not become the target.
			if err != nil {
				return err
			}
			status, err := hostapi.Call(c.Context(), admin, sitebackup.StatusRoute, hostapi.None{})
			if err != nil {
				return err
			}
			// A dry run must show the refusal too.
			if err := errors.Join(set.CheckDeletable(), sitebackup.CheckUnneeded(set.ID, slices.Values(status.Restores))); err != nil {
				return err
			}
			remaining := 0
			for _, other := range sets {
				if other.ID != set.ID && other.State == sitebackup.Complete {
					remaining++
				}
			}
			plan := cli.Plan{
				Effects:    fmt.Sprintf("This permanently deletes the %s backup set %s, and leaves %s.", set.State, set.ID, cli.Plural(remaining, "complete set")),
				Unattended: cli.Refuse("a deleted backup set cannot be restored: add --yes to delete it"),
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			if err := hostapi.Do(c.Context(), admin, sitebackup.DeleteRoute, sitebackup.SetRequest{Set: set.ID}); err != nil {
				return err
			}
			return cli.Print(c, nil, cli.Text("Deleted backup set %s.\n", set.ID))
		},
	})
}
