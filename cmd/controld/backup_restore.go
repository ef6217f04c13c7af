package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/restore"
	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

func backupRestoreCommand(f *flags) *cobra.Command {
	var volumes volumeRestore
	var site siteRestore
	var isSite bool
	source := &volumes.objects.source
	source.isFromBackupSet = true
	c := cli.Disruptive(&cobra.Command{
		Use:   "restore SET",
		Short: "Restore a PVC, a namespace or the whole site from a backup set",
		Long: "Restore data from a backup set into new volumes. Existing data is never\n" +
			"overwritten, and a pod starts only when its volumes are complete. A local\n" +
			"volume is filled when its pod is scheduled, or at once with --node.\n\n" +
			"With --namespace and --pvc, one volume is restored into a new PVC. With\n" +
			"--namespace alone, the namespace's objects are restored too, and a volume that\n" +
			"is still in the trash comes from there, because it is newer. With --site, this\n" +
			"host becomes the first peer of a site whose hosts were all lost. Set the\n" +
			"destination in controld.yaml first. The exit code is 2 if a warning names\n" +
			"something that was not restored, or if --site is given a set that is not\n" +
			"complete.\n\n" +
			"SET is an ID that `controld backup list` shows, or latest.",
		Example: `  # Restore one volume beside the original
  controld backup restore latest -n shop --pvc data --to data-old --yes

  # Restore a deleted namespace with its data
  controld backup restore latest -n shop --wait --yes

  # Restore the site on a new host
  controld backup restore latest --site --recovery-key recovery.key --yes`,
		ValidArgsFunction: cli.Positional(cli.Values(sitebackup.LatestSet)),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkBackupRestoreFlags(c, isSite); err != nil {
				return err
			}
			if isSite {
				site.keyFile, site.options.DiscardUnreadableSecrets = source.keyFile, source.discardSecrets
				return site.run(c, f, args[0])
			}
			return volumes.run(c, f, args[0])
		},
	})
	volumes.objects.addFlags(c)
	site.revision = revisionFlags(c)
	c.Flags().Lookup("namespace").Usage = "namespace to restore, or the namespace of --pvc"
	c.Flags().StringVar(&volumes.from, "pvc", "", "restore only the volume of this PVC")
	c.Flags().StringVar(&volumes.to, "to", "", "with --pvc: name of the new PVC (default: the old name)")
	c.Flags().StringVar(&volumes.storageClass, "storage-class", "", "with --pvc: StorageClass of the new PVC (default: the old class)")
	c.Flags().StringVar(&volumes.size, "size", "", "with --pvc: size of the new volume, such as 20Gi (default: the old size, or more if the files need it)")
	c.Flags().IntVar(&volumes.sectorBytes, "sector-size", 0, "with --pvc: sector size of a raw block volume, 512 or 4096, if the restore asks for it")
	c.Flags().StringVar(&volumes.node, "node", "", "with --namespace: fill the volumes on this node without waiting for a pod")
	c.Flags().BoolVar(&volumes.wait, "wait", false, "with --namespace: wait until the restored PVCs are bound")
	c.Flags().BoolVar(&isSite, "site", false, "restore the whole site, on a host that is not a peer")
	c.Flags().StringVar(&source.keyFile, "recovery-key", "", "file with the recovery key, or - for standard input; needed with --site")
	c.Flags().BoolVar(&source.discardSecrets, "discard-unreadable-secrets", false, "restore without the Secrets whose encryption key is lost")
	c.Flags().BoolVar(&site.allowUnauthenticated, "allow-unauthenticated", false, "with --site: accept backups that the recovery key cannot prove to come from the cluster")
	c.Flags().BoolVar(&site.options.Alone, "alone", false, "with --site: test the restore on a spare host, without nodes or volumes")
	c.Flags().StringVar(&site.options.Name, "name", "", "with --site: name of this peer (default: the host name in lower case)")
	c.Flags().StringVar(&site.options.Place.Advertise, "advertise", "", "with --site: address at which other hosts reach this one (default: chosen from the routes)")
	c.Flags().StringVar(&site.options.Place.VIP, "vip", "", "with --site: new virtual IP, or 'none' (default: keep the cluster's virtual IP)")
	return c
}

// checkBackupRestoreFlags rejects flags of another kind of restore. An empty value, as from an unset shell variable, must
// never select a larger restore.
func checkBackupRestoreFlags(c *cobra.Command, isSite bool) error {
	siteFlags := []string{"alone", "name", "advertise", "vip", "bump-revision", "mark-compacted", "allow-unauthenticated"}
	objectFlags, claimFlags := []string{"only-deleted", "exclude", "include", "skip-trash"}, []string{"pvc", "to", "storage-class", "size", "sector-size"}
	value := func(name string) string { return c.Flags().Lookup(name).Value.String() }
	kind, rejected := "a namespace", slices.Concat(siteFlags, claimFlags)
	switch {
	case isSite:
		kind, rejected = "the site", slices.Concat(objectFlags, claimFlags, []string{"namespace", "node", "wait"})
	case !c.Flags().Changed("namespace"):
		return errors.New("choose what to restore: pass --namespace, --namespace with --pvc, or --site")
	case c.Flags().Changed("pvc"):
		kind, rejected = "one PVC", slices.Concat(siteFlags, objectFlags, []string{"recovery-key", "discard-unreadable-secrets"})
	}
	if i := slices.IndexFunc(rejected, c.Flags().Changed); i >= 0 {
		return fmt.Errorf("--%s does not apply to the restore of %s: leave it out", rejected[i], kind)
	}
	if isSite {
		if value("recovery-key") == "" {
			return errors.New("--site needs the cluster's recovery key: add --recovery-key FILE")
		}
		return nil
	}
	if c.Flags().Changed("size") {
		if _, err := parseVolumeSize(value("size")); err != nil {
			return err
		}
	}
	for _, name := range []string{"pvc", "to", "storage-class", "node"} {
		if c.Flags().Changed(name) && len(validation.IsDNS1123Subdomain(value(name))) > 0 {
			return fmt.Errorf("--%s: %q is not a valid name: use lower-case letters, digits, hyphens and dots", name, value(name))
		}
	}
	return errors.Join(restore.CheckName(value("namespace")), rejectEmptyLists(c, "include"))
}

func announceRestoredSet(c *cobra.Command, set sitebackup.SetInfo) {
	c.PrintErrf("Backup set %s was started at %s.\n", set.ID, set.Started.UTC().Format("2006-01-02 15:04:05Z"))
	if set.State != sitebackup.Complete {
		c.PrintErrf("warning: the set is %s, so some volumes or images may not be restorable: see `controld backup list %s`\n", set.State, set.ID)
	}
}

// makeRestoreDir creates a private temporary directory on disk, because /tmp may be in memory.
func makeRestoreDir(stateDir string) (*os.File, error) {
	dir, err := workdir.New(stateDir, sitebackup.RestoreWorkDirPrefix)
	if errors.Is(err, os.ErrPermission) {
		err = fmt.Errorf("%w: run this as root", err)
	}
	return dir, err
}

// saveSetSnapshot writes a set's cluster snapshot to a file in dir. The timeline shows the file's name.
func saveSetSnapshot(dir, set string, dump func(io.Writer) error) (string, error) {
	path := filepath.Join(dir, "backup-set-"+set)
	if err := snapshot.Download(path, dump); err != nil {
		return "", fmt.Errorf("download the cluster snapshot of set %s: %w", set, err)
	}
	return path, nil
}
