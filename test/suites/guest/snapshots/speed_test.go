package snapshots

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
)

// TestSpeed_SnapshotAgainstLiveFiles compares restic on a snapshot, including its capture and removal, with restic on the
// live files. docs/benchmarks/speed-backup.md has the command and the method.
func TestSpeed_SnapshotAgainstLiveFiles(t *testing.T) {
	if _, err := exec.LookPath("restic"); err != nil {
		t.Skip("the guest has no restic")
	}
	const files, fileBytes = 20, 10 * mib
	for _, poolFS := range disks.FileSystems[:2] {
		t.Run("pool="+poolFS, func(t *testing.T) {
			n := startNode(disktest.Disk(t, poolFS, 900*mib))
			n.create(t, "v", "ext4", files*fileBytes+64*mib)
			v := n.stage(t, "v")
			defer n.awaitDevices(t)
			defer v.unstage(t)
			for i := range byte(files) {
				data := randomBytes(i, fileBytes)
				for page := 0; page < len(data); page += 4096 {
					clear(data[page:][:2048])
				}
				check(t, writeAt(fmt.Sprintf("%s/file-%d", v.dir, i), data, 0, true))
			}
			// Both sides have the same key, whose derivation restic calibrates separately for each repository.
			repository := t.TempDir()
			t.Setenv("RESTIC_REPOSITORY", repository)
			t.Setenv("RESTIC_PASSWORD", "benchmark")
			run(t, "restic", "init")
			restic := func(dir string) { run(t, "restic", "backup", "--no-cache", "--quiet", dir) }
			measure := func(backup func()) time.Duration {
				unix.Sync()
				check(t, os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0))
				start := time.Now()
				backup()
				took := time.Since(start)
				for _, dir := range []string{"data", "index", "snapshots"} {
					check(t, os.RemoveAll(repository+"/"+dir))
				}
				return took
			}
			plain := measure(func() { restic(v.dir) })
			ours := measure(func() {
				c := n.snapshot(t, request("v"))
				defer release(t, c)
				restic(c.Views[0].Path)
			})
			ratio := plain.Seconds() / ours.Seconds()
			t.Logf("snapshot: %.2f s, live files: %.2f s, ratio: %.3f", ours.Seconds(), plain.Seconds(), ratio)
			if ratio < 0.8 {
				t.Errorf("got %.3f of the speed on the live files, want at least 0.8", ratio)
			}
		})
	}
}
