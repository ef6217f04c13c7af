package hosts

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedBackupRecords_OpenWhole(t *testing.T) {
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		testrelease.WantRecordsWhole[sitebackup.State](host, sitebackup.StateKey)
		testrelease.WantRecordsWhole[sitebackup.VolumeStatus](host, sitebackup.VolumesPrefix)
		testrelease.WantRecordsWhole[sitebackup.StoredPassword](host, sitebackup.PasswordsPrefix)
		testrelease.WantRecordsWhole[sitebackup.Restore](host, sitebackup.RestoresPrefix)
	})
}

// openDestination opens the release's backup destination with its recovery key alone, and returns its only set.
func openDestination(t *testing.T, host testrelease.Host) (catalog.Catalog, sitebackup.SetInfo) {
	key, err := seal.ParseRecoveryKey(string(host.Read(host.OutsideDir + "/recovery.key")))
	host.Must(err)
	c, marker, err := catalog.Open(t.Context(), destination.Directory(host.OutsideDir+"/destination"), key)
	host.Must(err)
	host.WantWhole(host.Read(host.OutsideDir+"/destination/tripod-backup/destination.json"), marker)
	set, err := c.FindRestorable(t.Context(), sitebackup.LatestSet)
	host.Must(err)
	return c, set
}

func TestReleasedBackupSet_OpensWhole(t *testing.T) {
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		c, set := openDestination(t, host)
		if set.State != sitebackup.Complete || set.Verified.IsZero() {
			t.Errorf("got a %s set that was verified at %v, want a complete and verified one", set.State, set.Verified)
		}
		files := host.OutsideDir + "/destination/tripod-backup"
		var manifest struct{ Set json.RawMessage }
		host.Must(json.Unmarshal(host.Read(files+"/sets/"+set.ID+".json"), &manifest))
		host.WantWhole(manifest.Set, set.Set)
		checks, err := c.Checks(t.Context())
		host.Must(err)
		for _, file := range host.Glob(files + "/checks/*.json") {
			name := filepath.Base(file)
			host.WantWhole(host.Read(file), checks[name[:len(name)-len(".json")]])
		}
	})
}

func TestReleasedBackupSet_Restores(t *testing.T) {
	prerequisite.Root(t) // The files get their owners back.
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		c, set := openDestination(t, host)
		restore := func(data sitebackup.Data) (dir string) {
			repository := restic.Repository{
				Program: restictest.Program(t), Password: c.PasswordOf(data.Repository), TempDir: t.TempDir(),
				Handler: gateway.New(c.Store, 0).Handler(data.Repository, sitebackup.ReadOnly),
			}
			dir = t.TempDir()
			host.Must(repository.RestoreDir(t.Context(), data.Snapshot, "", dir))
			return dir
		}
		if _, info, err := etcddb.Read(restore(set.Site)+"/"+sitebackup.SiteSnapshotPath, etcddb.Options{}); err != nil || !info.Verified {
			t.Errorf("got the cluster snapshot %+v (%v), want one with a valid checksum", info, err)
		}
		if len(set.Volumes) != 2 {
			t.Fatalf("got %d volumes, want a local one and one on Ceph", len(set.Volumes))
		}
		for _, volume := range set.Volumes {
			dir := restore(volume.Data)
			stat := func(name string) os.FileInfo {
				info, err := os.Stat(filepath.Join(dir, name))
				host.Must(err)
				return info
			}
			if got := string(host.Read(dir + "/motto")); got != "opens whole\n" || !os.SameFile(stat("motto"), stat("link")) {
				t.Errorf("%s: got the content %q, want the motto in a file with two names", volume.Key(), got)
			}
			if got := stat(".").Mode().Perm(); got != 0o750 {
				t.Errorf("%s: got the mode %o for the root directory, want 750", volume.Key(), got)
			}
		}
	})
}
