package roundtrip

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	backupnode "github.com/tripod-cluster/tripod/features/backup/node"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/features/backup/transfer"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/capture"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

const (
	kib, mib, gib, tib = 1 << 10, 1 << 20, 1 << 30, 1 << 40
	repository         = "pvc-data-1"
	// maxAttempts is the leader's limit for a restore.
	maxAttempts = 10
)

func TestMain(m *testing.M) {
	capture.RunFreezeProcessIfRequested()
	transfer.RunIfRequested()
	mountstest.Main(m)
}

func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node runs noded's backup jobs on the pools "ext4", which copies volumes, and "xfs", which takes snapshots.
type node struct {
	pools          map[string]disks.Backend
	driver         *capture.Driver
	target         hostapi.Target
	gatewayURL     string
	mountDir       string
	hasRepository  bool
	createdVolumes int
}

func startNode(t *testing.T) *node {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs.ext4", "mkfs.xfs", "mkfs.btrfs", "btrfstune", "resize2fs")
	t.Setenv("PATH", filepath.Dir(restictest.Program(t))+":"+os.Getenv("PATH"))
	must(t, unix.Mount("tmpfs", "/run", "tmpfs", 0, "")) // The captures of a host are mounted there.
	t.Cleanup(func() { must(t, unix.Unmount("/run", unix.MNT_DETACH)) })
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	n := &node{pools: map[string]disks.Backend{}, mountDir: t.TempDir()}
	for _, name := range []string{"ext4", "xfs"} {
		n.pools[name] = images.New(images.Config{
			Name: name, Dir: disktest.Disk(t, name, 6*gib), Log: log,
			Known: func(string) error { return nil }, Spare: func(int64) int64 { return 0 },
		})
	}

	repositories := gateway.New(destinationtest.Directory(t), 0)
	revoke, grantErr := repositories.Grant("n1", repository, sitebackup.AppendOnly)
	if grantErr != nil {
		t.Fatal(grantErr)
	}
	t.Cleanup(revoke)
	peer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		repositories.Route().ServeHTTP(w, r.WithContext(hostapi.WithCallingNode(r.Context(), "n1")))
	}))
	t.Cleanup(peer.Close)
	n.driver = capture.New(n.pools, log)
	settings := config.Config{StateDir: t.TempDir()}
	backups := backupnode.New(backupnode.Config{
		Node:    &feature.Node{Name: "n1", Log: log, Config: func() config.Config { return settings }},
		Drivers: map[string]sitebackup.VolumeDriver{disks.Driver: n.driver},
		Pods:    func() []*v1.Pod { return nil },
		PeerTransport: func(string) (http.RoundTripper, func(), error) {
			return peer.Client().Transport, peer.Client().CloseIdleConnections, nil
		},
	}).Feature()
	server := httptest.NewServer(hostapi.NewMux(hostapi.KubeletAPI, backups.Routes))
	t.Cleanup(server.Close)
	n.target, n.gatewayURL = hostapi.Endpoint{Client: server.Client(), URL: server.URL}, peer.URL
	var tasks sync.WaitGroup
	for _, task := range backups.Tasks {
		tasks.Go(func() { _ = task.Run(t.Context()) })
	}
	t.Cleanup(tasks.Wait)
	return n
}

// run returns the last event of a job.
func (n *node) run(t rapid.TB, job sitebackup.Job) (last sitebackup.JobEvent) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	job.Gateway, job.Driver = n.gatewayURL, cmp.Or(job.Driver, disks.Driver)
	response, err := hostapi.Open(ctx, n.target, sitebackup.JobRoute, job)
	must(t, err)
	defer response.Body.Close()
	for events := json.NewDecoder(response.Body); !last.Done; {
		must(t, events.Decode(&last))
	}
	return last
}

// tryBackup backs a volume up after its previous backup, and returns the volume's entry in the set.
func (n *node) tryBackup(t rapid.TB, v *volume) sitebackup.Volume {
	t.Helper()
	last := n.run(t, sitebackup.Job{Backup: &sitebackup.BackupJob{Set: "20270101-020000", FreezeTimeout: 5 * time.Minute,
		Volumes: []sitebackup.BackupVolume{{
			CaptureVolume: sitebackup.CaptureVolume{Handle: v.handle(), Live: v.live},
			Repository:    repository, Password: repositoryPassword, Init: !n.hasRepository, Parent: v.lastSnapshot,
		}},
	}})
	if last.Error != "" {
		t.Fatalf("the backup job failed: %s", last.Error)
	}
	n.hasRepository, v.lastSnapshot = true, last.Results[0].Data.Snapshot
	return sitebackup.Volume{CapacityBytes: v.Size, VolumeResult: last.Results[0]}
}

func (n *node) backup(t rapid.TB, v *volume) sitebackup.Volume {
	t.Helper()
	saved := n.tryBackup(t, v)
	if saved.Outcome != sitebackup.Saved {
		t.Fatalf("got the outcome %s (%s), want the volume saved", saved.Outcome, saved.Reason)
	}
	return saved
}

// restore fills a new volume, with the sizes that the provisioner and the leader choose.
func (n *node) restore(t rapid.TB, saved sitebackup.Volume, pool, fsType string) (restored *volume, attempts int) {
	t.Helper()
	record := sitebackup.Restore{Source: saved}
	for attempts = 1; ; attempts++ {
		v := n.createVolume(t, pool, fsType, record.VolumeBytes(fsType))
		job := &sitebackup.RestoreJob{Handle: v.handle(), Block: fsType == "", Data: saved.Data, Password: repositoryPassword}
		last := n.run(t, sitebackup.Job{Restore: job})
		if last.Error == "" {
			return v, attempts
		}
		must(t, poll.Wait(time.Minute, func() error { return v.pool.DeleteUntouched(context.Background(), v.Name) })) // as the provisioner does
		if last.TooSmall == nil || attempts == maxAttempts {
			t.Fatalf("attempt %d to restore into %d MiB failed: %s", attempts, v.Size/mib, last.Error)
		}
		if record.SizeBytes = (&sitebackup.TooSmallError{AtMost: *last.TooSmall}).NextSize(v.Size); record.SizeBytes == 0 {
			t.Fatalf("the restore into %d MiB gave up: %s", v.Size/mib, last.Error)
		}
	}
}

// wantIdentical restores a backup and compares it with the current files of its volume. It returns the number of attempts.
func (n *node) wantIdentical(t rapid.TB, source *volume, saved sitebackup.Volume) (attempts int) {
	t.Helper()
	// If a write to a full btrfs fails, the file has a new time in memory that never reaches the disk, not even by a freeze.
	if saved.Method != sitebackup.MethodLive {
		source.unmount(t)
	}
	source.mount(t)
	want := listTree(t, source.root)
	restored, attempts := n.restore(t, saved, source.poolName, source.FSType)
	defer restored.remove(t)
	restored.mount(t)
	if differences := compareTrees(listTree(t, restored.root), want); differences != "" {
		t.Fatalf("the restored volume differs from the saved one:\n%s", differences)
	}
	return attempts
}

func (n *node) wantTestPassed(t rapid.TB, source *volume, saved sitebackup.Volume) {
	t.Helper()
	if last := n.testRestore(t, saved, source.poolName); last.Error != "" {
		t.Fatalf("the test restore failed: %s", last.Error)
	}
}

// testRestore returns the last event of a test restore, with the sizes that the leader chooses. Nothing may be left of it.
func (n *node) testRestore(t rapid.TB, saved sitebackup.Volume, pool string) sitebackup.JobEvent {
	t.Helper()
	scratch := sitebackup.ScratchFor(saved)
	scratch.Pool = pool
	job := &sitebackup.RestoreJob{Handle: sitebackup.ScratchDriver, Block: saved.Block, Data: saved.Data, Password: repositoryPassword, Scratch: &scratch}
	for {
		last := n.run(t, sitebackup.Job{Driver: sitebackup.ScratchDriver, Restore: job})
		for _, pattern := range []string{n.pools[pool].Pool(context.Background()).Where + "/.*-*", backuppool.RuntimeDir + "/mounts/*"} {
			if left, _ := filepath.Glob(pattern); len(left) > 0 {
				t.Fatalf("got the leftovers %v of a test restore, want none", left)
			}
		}
		if last.TooSmall == nil {
			return last
		}
		if scratch.Bytes = (&sitebackup.TooSmallError{AtMost: *last.TooSmall}).NextSize(scratch.Bytes); scratch.Bytes == 0 {
			return last
		}
	}
}

func (n *node) createVolume(t rapid.TB, pool, fsType string, size int64) *volume {
	t.Helper()
	n.createdVolumes++
	name := fmt.Sprintf("pvc-%036d", n.createdVolumes) // The length of a real name matters for long paths.
	created, err := n.pools[pool].Create(context.Background(), disks.VolumeSpec{Name: name, Size: size, FSType: fsType})
	must(t, err)
	return &volume{Volume: created, poolName: pool, pool: n.pools[pool], mountPoint: filepath.Join(n.mountDir, name)}
}

const repositoryPassword = "a-password-of-sufficient-length"
