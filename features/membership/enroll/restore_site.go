package enroll

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/store"
)

// replaceHosts prepares the snapshot of o.BackupSet for new hosts, and prints what happens to the volumes. It returns false
// if the set lacks the data of one that it should have.
func (o *RestoreOptions) replaceHosts(
	ctx context.Context, s *store.Store, keys restorestate.Keyring, printf func(string, ...any),
) (complete bool, _ error) {
	volumes, err := restorestate.ReplaceHosts(ctx, s, *o.BackupSet, keys)
	if err != nil {
		return false, fmt.Errorf("prepare the snapshot for new hosts: %.1000s; %w: try another set", err, errUnchanged)
	}
	printf("The old peers and nodes are removed, with their Machines and the VolumeSnapshots on their disks.\nIf an old host still runs, power it off first.\n")
	if volumes.CephIsLost {
		printf("Ceph ran on the old hosts. Its PVCs stay Pending until you run `controld storage enable` and add disks.\n")
	}
	printList(printf, "These PVCs are filled from the backup when their pods are scheduled", volumes.Filled)
	printList(printf, "warning: these PVCs were waiting for a restore, and get the older data of that set", volumes.Resumed)
	printList(printf, "warning: these PVCs were excluded from the backup, and get new volumes without their data", volumes.Empty)
	printList(printf, "warning: the set lacks the data of these PVCs. They stay Pending until you restore them from another set with --pvc", volumes.Pending)
	printList(printf, "warning: these PVCs keep their PersistentVolumes, and are not filled from the backup", volumes.External)
	return len(volumes.Pending) == 0, nil
}

// saveApplicationManifests writes the applications' manifests where controld does not read them. In the applications
// directory, they would count as upgrades and run their hooks, and no package could replace them. It returns false
// after a warning.
func (o *RestoreOptions) saveApplicationManifests(
	ctx context.Context, s *store.Store, keys restorestate.Keyring, printf func(string, ...any),
) (complete bool) {
	dir := filepath.Join(o.Config.StateDir, sitebackup.RestoredApplicationsDir)
	manifests, err := restorestate.ApplicationManifests(ctx, s, keys)
	for name, text := range manifests {
		err = errors.Join(err, os.MkdirAll(dir, 0o700), atomicfile.Write(filepath.Join(dir, name+".yaml"), bytes.NewReader(text), 0o600))
	}
	if len(manifests) > 0 {
		printf("The applications stay installed. To change one, install its package. If it has none, move its file from\n%s to %s.\n", dir, o.Config.ApplicationsDir())
	}
	if err != nil {
		printf("warning: %s lacks the manifests of some applications: %.500s\n", dir, err)
	}
	return err == nil
}
