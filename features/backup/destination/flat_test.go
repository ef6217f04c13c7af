//go:build system

package destination_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

func TestFlat_MinIO(t *testing.T) {
	testFlat(t, destination.FlatS3(startMinIO(t, smallDisk(t)).BackupS3, "snapshotS3"))
}

func TestFlat_OpenSSH(t *testing.T) {
	config, _ := startOpenSSH(t, smallDisk(t))
	testFlat(t, destination.FlatSFTP(config.BackupSSH, "snapshotSSH"))
}

// testFlat stores an object that S3 receives in two parts, and one that does not fit on the disk.
func testFlat(t *testing.T, s destination.Flat) {
	defer s.Close()
	want := random(18 << 20)
	must(t, put(t, s, "large", want))
	if err := put(t, s, "too-large", make([]byte, 100<<20)); !errors.Is(err, sitebackup.ErrFull) {
		t.Errorf("got %v, want sitebackup.ErrFull", err)
	}
	must(t, s.RemoveAbandoned(t.Context(), func(string, time.Time) bool { return true }))
	if got, err := get(t, s, "large", 0, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes and %v, want the stored object", len(got), err)
	}
	objects := map[string]sitebackup.Object{}
	must(t, s.List(t.Context(), "", func(o sitebackup.Object) error {
		objects[o.Name] = o
		return nil
	}))
	if _, partial := objects["too-large"]; partial || time.Since(objects["large"].Modified) > time.Hour {
		t.Errorf("got %+v, want the complete object with its time, and not the incomplete one", objects)
	}
}
