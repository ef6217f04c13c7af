package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/hostidentity"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

// Reset stops the peer on this host and deletes what it knows of its cluster:
// identity, certificates, data, the admin kubeconfig and the vip's drop-in. The
// identity goes first, so that an interrupted reset leaves no half peer. Snapshots,
// the audit log and the manifests of applications stay, and are reported: this host
// may have the only copy.
func Reset(ctx context.Context, c peer.Config, out io.Writer) error {
	if err := CheckReset(); err != nil {
		return err
	}
	svc, err := openService(ctx)
	if err != nil {
		return err
	}
	defer svc.close()
	if err := svc.stop(ctx, out); err != nil {
		return err
	}
	if err := timesync.Local().Reset(ctx, "controld"); err != nil {
		return err
	}
	for _, p := range []string{filepath.Join(c.StateDir, "peer.json"), filepath.Join(c.StateDir, "raft.mark"), filepath.Join(c.StateDir, "raft.mark.2"), hostidentity.File(c.StateDir), peer.AdminKubeconfig, kubeconfig.BreakGlassPath, vipDropIn} {
		if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove %s: %w", p, err)
		}
	}
	return errors.Join(resetState(c, out), resetEncryptionConfig(c, peer.DefaultConfigPath, out))
}

// resetState deletes the data and keys in the state directory, and says what it keeps.
func resetState(c peer.Config, out io.Writer) error {
	// Left in place, the manifests would be applied to the next cluster that this host joins.
	apps, keptApps := filepath.Join(c.StateDir, "applications"), ""
	if files, _ := os.ReadDir(apps); slices.ContainsFunc(files, func(f fs.DirEntry) bool { return !strings.HasPrefix(f.Name(), ".") }) {
		keptApps = apps + ".reset-" + time.Now().UTC().Format("20060102T150405Z")
		if err := os.Rename(apps, keptApps); err != nil {
			return fmt.Errorf("move the applications aside: %w", err)
		}
	}
	for _, d := range []string{"raft", "pki", siteconfig.Dir(""), "tmp", "backup-tmp", "timeline", "usage", "poweroff.json", "power-on.json", sitebackup.RestoredHostsDir, sitebackup.RestoredApplicationsDir, "applications", security.FileName, clusterversion.FileName, admincredential.FileName, readdresspeer.StateFile, readdresspeer.PendingEditsFile} {
		p := filepath.Join(c.StateDir, d)
		if err := os.RemoveAll(p); err != nil {
			return fmt.Errorf("remove %s: %w", p, err)
		}
	}
	workdir.RemoveStale(c.StateDir, sitebackup.RestoreWorkDirPrefix)
	fmt.Fprintln(out, "this host no longer belongs to a cluster")
	if keptApps != "" {
		_, _ = fmt.Fprintf(out, "the manifests of applications were moved to %s: they may hold Secrets; delete them when nobody needs them\n", keptApps)
	}
	if _, err := os.Stat(c.AuditLog); err == nil && c.AuditLog != "none" {
		_, _ = fmt.Fprintf(out, "the audit log is kept in %s\n", filepath.Dir(c.AuditLog))
	}
	if kept, err := os.ReadDir(c.SnapshotDirectory); err == nil && len(kept) > 0 {
		fmt.Fprintf(out, "%d files in %s are kept: they hold the cluster's data, Secrets too; delete them when nobody needs them\n", len(kept), c.SnapshotDirectory)
	}
	if backups := filepath.Join(c.StateDir, sitebackup.OnSiteDir); sitebackup.HasOnSiteCopy(c.StateDir) {
		_, _ = fmt.Fprintf(out, "backups of the cluster's volumes are kept in %s: delete that directory before this host joins another cluster\n", backups)
	}
	if kept, _ := os.ReadDir(filepath.Join(c.StateDir, "supply/sha256")); len(kept) > 0 {
		fmt.Fprintf(out, "packages and images in %s are kept, because they may be the only copy; if this host joins a cluster, those not in its supply are removed\n", filepath.Join(c.StateDir, "supply"))
	}
	return nil
}

// halt stops the unit.
func (s *service) halt(ctx context.Context, out io.Writer) error {
	done := make(chan string, 1)
	if _, err := s.conn.StopUnitContext(ctx, unit, "replace", done); err != nil {
		return fmt.Errorf("systemctl stop %s: %w", unit, err)
	}
	return wait(ctx, out, "systemd to stop "+unit, func(context.Context) (bool, string, error) {
		select {
		case r := <-done:
			if r != "done" {
				return false, "", fmt.Errorf("%s did not stop (%s): see `journalctl -u controld`", unit, r)
			}
			return true, "", nil
		default:
			return false, "", nil
		}
	})
}

// stop stops and disables the unit.
func (s *service) stop(ctx context.Context, out io.Writer) error {
	if err := s.halt(ctx, out); err != nil {
		return err
	}
	if _, err := s.conn.DisableUnitFilesContext(ctx, []string{unit}, false); err != nil {
		return fmt.Errorf("systemctl disable %s: %w", unit, err)
	}
	// A peer that was removed ends with a failure, which would stay on a host that is no peer. The error is that there is none.
	_ = s.conn.ResetFailedUnitContext(ctx, unit)
	_ = s.conn.ReloadContext(ctx) // only spares the operator systemctl's warning about changed unit files
	return nil
}

// CheckReset returns the reason why Reset would be refused, if any.
func CheckReset() error {
	if os.Geteuid() != 0 {
		return errors.New("this deletes files of the service: run it as root")
	}
	return nil
}
