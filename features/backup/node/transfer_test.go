package node

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// saveImage backs up a raw block volume, and lets the node read the backup.
func (n *testNode) saveImage(t *testing.T, view sitebackup.View) sitebackup.Data {
	t.Helper()
	n.views["raw"] = view
	job := backupOf("raw")
	job.Backup.Volumes[0].Init = true
	t.Cleanup(n.grant(t, "pvc-raw-1", sitebackup.AppendOnly))
	last := n.run(t.Context(), job)
	if len(last.Results) != 1 || last.Results[0].Outcome != sitebackup.Saved {
		t.Fatalf("got %+v, want the volume saved", last)
	}
	return last.Results[0].Data
}

func restoreOf(data sitebackup.Data) sitebackup.Job {
	return sitebackup.Job{Restore: &sitebackup.RestoreJob{Handle: "raw", Block: true, Data: data, Password: testPassword}}
}

// A FIFO stands for a volume on a failed Ceph cluster, because opening it blocks.
func TestJobs_EndAlthoughTheVolumeHangs(t *testing.T) {
	for _, c := range []struct {
		name           string
		block, restore bool
	}{
		{name: "backup of files"},
		{name: "backup of a device", block: true},
		{name: "restore of a device", block: true, restore: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n, job, otherEnd := startNode(t), backupOf("raw"), os.O_WRONLY
			if c.restore {
				view := blockView(t, []byte("data"))
				view.SectorBytes = 512
				job, otherEnd = restoreOf(n.saveImage(t, view)), os.O_RDONLY
			}
			fifo := filepath.Join(t.TempDir(), "volume")
			must(t, unix.Mkfifo(fifo, 0o600))
			t.Cleanup(func() { // After a failure, this lets the job end.
				if file, err := os.OpenFile(fifo, otherEnd|unix.O_NONBLOCK, 0); err == nil {
					file.Close()
				}
			})
			n.views["raw"] = sitebackup.View{Path: fifo, Block: c.block, Bytes: 4, SectorBytes: 512}
			job.Gateway, job.Driver = n.gatewayURL, "fake"
			response, err := hostapi.Open(t.Context(), n.target, sitebackup.JobRoute, job)
			must(t, err)
			var event sitebackup.JobEvent
			for events := json.NewDecoder(response.Body); event.Progress.Step != "backing up shop/raw" && event.Progress.Step != "restoring the data"; {
				must(t, events.Decode(&event))
			}
			response.Body.Close()

			unlocked := make(chan error, 1)
			go func() {
				unlock, err := n.manager.volumes.lock(t.Context(), func() {}, "raw")
				if err == nil {
					unlock()
				}
				unlocked <- err
			}()
			poll.UntilEqual(t, 30*time.Second, "the number of jobs that have ended", 1, func() int { return len(unlocked) })
			must(t, <-unlocked)
			if _, err := os.OpenFile(fifo, os.O_WRONLY|unix.O_NONBLOCK, 0); !errors.Is(err, unix.ENXIO) {
				t.Errorf("got %v, want %v, which means that no thread waits to read the volume", err, unix.ENXIO)
			}
			if left, _ := os.ReadDir(n.manager.tempDir); len(left) > 0 {
				t.Errorf("got the temporary files %v, want none", left)
			}
		})
	}
}

func TestRestore_RefusesAnotherSectorSize(t *testing.T) {
	n := startNode(t)
	image := slices.Concat(make([]byte, 4096), []byte("EFI PART"), make([]byte, 4088))
	source := blockView(t, image)
	source.SectorBytes = 4096
	recorded := n.saveImage(t, source)
	unrecorded := recorded
	unrecorded.SectorBytes = 0
	for _, data := range []sitebackup.Data{recorded, unrecorded} {
		target := blockView(t, make([]byte, len(image)))
		target.SectorBytes = 512
		n.views["raw"] = target
		wantText(t, n.run(t.Context(), restoreOf(data)).Error, "has sectors of 4096 bytes, but this pool has sectors of 512")
	}
}

func TestRestore_AsksForASectorSizeThatItCannotKnow(t *testing.T) {
	n := startNode(t)
	image := make([]byte, 16*4096)
	copy(image[446:], "\x00\x00\x00\x00\x83\x00\x00\x00\x01\x00\x00\x00\x0f\x00\x00\x00") // The sectors 1 to 15 are a partition.
	copy(image[510:], "\x55\xaa")
	data := n.saveImage(t, blockView(t, image))
	target := blockView(t, make([]byte, len(image)))
	target.SectorBytes = 512
	n.views["raw"] = target
	wantText(t, n.run(t.Context(), restoreOf(data)).Error, "--sector-size")

	data.SectorBytes = 512
	if got := n.run(t.Context(), restoreOf(data)).Error; got != "" {
		t.Errorf("got the error %q with a given size, want none", got)
	}
}
