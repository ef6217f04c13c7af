package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/user"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/configured"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/sitefiles"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/restore/restorestate/amend"
	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

// siteRestore is `controld backup restore --site`.
type siteRestore struct {
	keyFile  string
	revision *enroll.Revision
	options  enroll.RestoreOptions

	allowUnauthenticated bool
	// incomplete is set after a failure that must not stop the restore.
	incomplete bool
	setState   sitebackup.SetState
}

func (r *siteRestore) run(c *cobra.Command, f *flags, set string) (err error) {
	o := &r.options
	o.ConfigPath, o.Revision, o.Amend, o.ReadLiveState = f.config, *r.revision, amend.State, supportbundle.ReadRaftCopy
	o.CheckSettings = daemon.CheckFeatureGates
	if o.Config, err = f.load(); err != nil {
		return err
	}
	if err := r.checkHost(f); err != nil {
		return err
	}
	if o.RecoveryKey, err = enroll.ReadRecoveryKey(c.InOrStdin(), r.keyFile); err != nil {
		return err
	}
	key, err := seal.ParseRecoveryKey(o.RecoveryKey)
	if err != nil {
		return err
	}
	store, err := configured.Open(o.Config)
	if err != nil {
		return err
	}
	defer store.Close()
	if !r.allowUnauthenticated {
		if key, err = authenticateBackups(c.Context(), store, o.RecoveryKey, key); err != nil {
			return err
		}
	}
	dir, err := makeRestoreDir(o.Config.StateDir)
	if err != nil {
		return err
	}
	defer workdir.Remove(dir)
	files, err := sitefiles.Open(c.Context(), store, sitefiles.Options{Set: set, RecoveryKey: key, BytesPerSecond: int64(o.Config.BackupMiBPerSecond) << 20, TempDir: dir.Name()})
	if err != nil {
		return err
	}
	announceRestoredSet(c, files.Set)
	warnAboutMissingHosts(c.ErrOrStderr(), files.Set.Set)
	if r.incomplete = files.Set.WithoutSupply; r.incomplete {
		c.PrintErrln("warning: the default backups do not have the supply: after the restore, add your bundles and images again with `controld supply add`")
	}
	o.BackupSet, r.setState = &files.Set.Set, files.Set.State
	if o.Path, err = saveSetSnapshot(dir.Name(), files.Set.ID, func(w io.Writer) error { return files.DumpSnapshot(c.Context(), w) }); err != nil {
		return err
	}
	return r.confirmAndRestore(c, files)
}

// authenticateBackups returns an identity that accepts only a site password which the cluster has sealed. The destination
// names the public key, so whoever can write there could seal a password of their own, and add sets that it opens.
func authenticateBackups(ctx context.Context, store sitebackup.ObjectStore, recoveryKey string, key age.Identity) (age.Identity, error) {
	if _, _, err := catalog.Open(ctx, store, key); err != nil {
		return nil, err
	}
	authenticating, err := seal.AuthenticatingIdentity(recoveryKey)
	if err != nil {
		return nil, err
	}
	if _, _, err := catalog.Open(ctx, store, authenticating); err != nil {
		return nil, fmt.Errorf("the destination %w: %w; whoever could write to it may have chosen what the cluster will run: if you trust it, add --allow-unauthenticated",
			snapshot.ErrUnauthenticated, seal.ErrPublicKeyOnly)
	}
	return authenticating, nil
}

func (r *siteRestore) checkHost(f *flags) error {
	cfg := r.options.Config
	switch id, err := peer.ReadIdentity(cfg.StateDir); {
	case err == nil:
		return fmt.Errorf("this host is already the peer %s, and --site is for new hosts: use `controld snapshot restore` to roll this cluster back, restore a namespace or a PVC, or run `controld reset` first", id.Name)
	case !errors.Is(err, peer.NoIdentity):
		return err
	case !cfg.HasBackupDestination():
		return f.noDestinationError()
	case r.options.Alone: // A test restore runs without some of the settings.
		return nil
	}
	name, err := cfg.NewPeerName(r.options.Name)
	if err != nil {
		return err
	}
	if owner := cfg.BackupDirectory.Peer; owner != "" && owner != name {
		return fmt.Errorf("backupDirectory.peer is %s, but this host becomes the peer %s: change it in %s", owner, name, f.config)
	}
	return f.checkEnrollment(withoutMissingKeys(cfg))
}

func (r *siteRestore) enroll(ctx context.Context, out io.Writer, confirmed, dryRun bool) error {
	ctx, cancel := context.WithTimeout(ctx, enrollTimeout)
	defer cancel()
	o := r.options
	o.Out, o.Yes, o.DryRun = out, confirmed, dryRun
	return enroll.Restore(ctx, o)
}

func (r *siteRestore) confirmAndRestore(c *cobra.Command, files sitefiles.Reader) error {
	ctx, out := c.Context(), cli.ProgressWriter(c)
	plan := cli.Plan{
		Preview:    func(out io.Writer) error { return r.enroll(ctx, out, false, true) },
		Unattended: func() error { return cmp.Or(r.enroll(ctx, out, false, false), cli.ErrDeclined) },
	}
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return err
	}
	if err := plan.Preview(io.Discard); err != nil { // A wrong flag must not cost a long download.
		return err
	}
	watcher := cli.Watch(c.ErrOrStderr(), time.Second)
	watcher.Show("downloading the supply and the hosts' configuration files")
	if err := files.InstallHostFiles(ctx, r.options.Config.StateDir); err != nil && ctx.Err() == nil {
		c.PrintErrf("warning: the old hosts' configuration files are not restored: %v\n", err)
		r.incomplete = true
	}
	err := files.InstallSupply(ctx, r.options.Config.StateDir, func(p sitebackup.Progress) { watcher.ShowDetail(formatBackupProgress(p)) })
	if errors.Is(err, restic.ErrDamaged) { // All sets share the supply's data, so another set would not help.
		c.PrintErrf("warning: some packages or images are lost: add their bundles again with `controld supply add`: %v\n", err)
		r.incomplete = true
	} else if err != nil {
		return err
	}
	if err := r.enroll(ctx, out, true, false); errors.Is(err, enroll.ErrIncomplete) {
		r.incomplete = true
	} else if err != nil {
		return err
	}
	return r.finish(c)
}

func (r *siteRestore) finish(c *cobra.Command) error {
	ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
	defer cancel()
	result := clusterRestoreResult{Source: r.options.BackupSet.ID, Alone: r.options.Alone}
	result.Incomplete = r.incomplete || r.setState != sitebackup.Complete
	if result.Alone {
		return printClusterRestore(ctx, c, result, false)
	}
	cfg := r.options.Config
	if !endRestoredUpgrade(ctx, c) {
		result.Incomplete = true
	}
	ownerStep := ""
	if path := cfg.BackupDirectory.Path; path != "" && !belongsToControld(filepath.Join(path, sitebackup.RootDir)) {
		ownerStep = fmt.Sprintf("  First, let controld read the backups, which belong to another user ID: chown -R controld: %s\n", path)
	}
	fmt.Fprintf(cli.ProgressWriter(c), `
Next steps:
%s  1. Copy each host's own settings, such as storage pools, from the old hosts' files in
     %s. They are not applied.
     The site-wide settings came with the set. Show them with: controld config
  2. Join the peers and nodes, and set the nodes' labels and taints. They inherit the site's settings.
     Create a token for each peer with: controld token --role peer
  3. Update AddressPools and workloads that name old addresses or hosts.
  4. Follow the restore of the volumes with: controld backup status
  5. Resume backups with: controld backup init --recovery-key FILE --take-over

`, ownerStep, filepath.Join(cfg.StateDir, sitebackup.RestoredHostsDir))
	return printClusterRestore(ctx, c, result, true)
}

// belongsToControld detects a disk from a host on which the service's user had another ID.
func belongsToControld(path string) bool {
	service, err := user.Lookup("controld")
	var stat syscall.Stat_t
	return err == nil && syscall.Stat(path, &stat) == nil && fmt.Sprint(stat.Uid) == service.Uid
}

func warnAboutMissingHosts(w io.Writer, set sitebackup.Set) {
	for _, host := range slices.Sorted(maps.Keys(set.MissingHosts)) {
		printBackupRow(w, "warning: the set lacks configuration files of "+host+", so you must write those settings again: "+set.MissingHosts[host])
	}
}
