// Package sitefiles reads the cluster snapshot, the supply and the hosts' files of a backup set without a cluster.
package sitefiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"
	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

// Reader reads one set. It never writes to the destination.
type Reader struct {
	Set        sitebackup.SetInfo
	repository restic.Repository
}

// Options select a set and say how to read it.
type Options struct {
	Set            string // an ID, or sitebackup.LatestSet
	RecoveryKey    age.Identity
	BytesPerSecond int64 // 0 means no limit
	// TempDir must be on the file system of the state directory. The caller removes it.
	TempDir string
}

// Open finds a set and authenticates its manifest.
func Open(ctx context.Context, destination sitebackup.ObjectStore, o Options) (Reader, error) {
	sets, _, err := catalog.Open(ctx, destination, o.RecoveryKey)
	if err != nil {
		return Reader{}, err
	}
	set, err := sets.FindRestorable(ctx, o.Set)
	if err != nil {
		return Reader{}, err
	}
	handler := gateway.New(destination, o.BytesPerSecond).Handler(set.Site.Repository, sitebackup.ReadOnly)
	return Reader{set, restic.Repository{Handler: handler, Password: sets.PasswordOf(set.Site.Repository), TempDir: o.TempDir}}, nil
}

// DumpSnapshot writes the cluster snapshot.
func (r Reader) DumpSnapshot(ctx context.Context, w io.Writer) error {
	return r.repository.Dump(ctx, r.Set.Site.Snapshot, sitebackup.SiteSnapshotPath, w)
}

// InstallHostFiles adds the hosts' files to a peer's state directory.
func (r Reader) InstallHostFiles(ctx context.Context, stateDir string) error {
	staging := filepath.Join(r.repository.TempDir, sitebackup.SiteHostsPath)
	if err := r.repository.RestoreDir(ctx, r.Set.Site.Snapshot, sitebackup.SiteHostsPath, staging); err != nil {
		return err
	}
	return moveFiles(staging, filepath.Join(stateDir, sitebackup.RestoredHostsDir), func(*os.File) bool { return true })
}

// InstallSupply adds the supply's blobs to a peer's state directory. Only complete blobs arrive there. If the error is
// restic.ErrDamaged, the intact ones were added.
func (r Reader) InstallSupply(ctx context.Context, stateDir string, progress func(sitebackup.Progress)) error {
	supply := filepath.Join(stateDir, "supply")
	// The supply may have a disk of its own. controld clears the uploads when it starts.
	staging, err := workdir.New(filepath.Join(supply, "uploads"), sitebackup.RestoreWorkDirPrefix)
	if err != nil {
		return err
	}
	defer workdir.Remove(staging)
	r.repository.Progress = progress
	restoreErr := r.repository.RestoreDir(ctx, r.Set.Site.Snapshot, sitebackup.SiteSupplyPath, staging.Name())
	if restoreErr != nil && !errors.Is(restoreErr, restic.ErrDamaged) {
		return fmt.Errorf("download the supply: %w", restoreErr)
	}
	isIntact := func(blob *os.File) bool { return restoreErr == nil || matchesDigest(blob) }
	if err := moveFiles(staging.Name(), supply, isIntact); err != nil {
		return err
	}
	return restoreErr
}

// matchesDigest checks a file whose path ends in ALGORITHM/DIGEST.
func matchesDigest(blob *os.File) bool {
	algorithm := digest.Algorithm(filepath.Base(filepath.Dir(blob.Name())))
	if !algorithm.Available() {
		return false
	}
	d, err := algorithm.FromReader(blob)
	return err == nil && d.Encoded() == filepath.Base(blob.Name())
}

// moveFiles flushes the intact regular files below from, and moves them to the same paths below to. from may be missing.
func moveFiles(from, to string, isIntact func(*os.File) bool) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		target := to + path[len(from):]
		switch {
		case path == from && os.IsNotExist(err):
			return nil
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(target, 0o700)
		case !entry.Type().IsRegular():
			return nil
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		if !isIntact(file) {
			return nil
		}
		if err := file.Sync(); err != nil {
			return err
		}
		return os.Rename(path, target)
	})
}
