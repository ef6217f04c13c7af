package node

import (
	"context"
	"errors"
	"log/slog"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/freeze"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestMain(m *testing.M) {
	freeze.RunIfRequested()
	m.Run()
}

// newBackupDriver returns a driver whose leader takes snapshots with a function.
func newBackupDriver(t *testing.T, snapshot func(context.Context, cephapi.JobSnapshotRequest) error) backupDriver {
	leader := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, []hostapi.Handler{hostapi.Handle(cephapi.JobSnapshotRoute, hostapi.NoResponse(snapshot))}))
	t.Cleanup(leader.Close)
	return backupDriver{
		attachments: &attachments{dir: t.TempDir(), log: slog.New(slog.DiscardHandler)},
		leader:      hostapi.Endpoint{Client: leader.Client(), URL: leader.URL},
	}
}

func TestTakeSnapshots_OnlyAfterThePreHooks(t *testing.T) {
	for hookErr, want := range map[error]int32{nil: 2, errors.New("the hook failed"): 0} {
		var taken atomic.Int32
		d := newBackupDriver(t, func(context.Context, cephapi.JobSnapshotRequest) error { taken.Add(1); return nil })
		_, _, err := d.takeSnapshots(t.Context(), sitebackup.CaptureRequest{
			Volumes: []sitebackup.CaptureVolume{{Handle: "shared/a"}, {Handle: "replicated/b"}}, FreezeTimeout: time.Minute,
			BeforeFreeze: func(context.Context) error {
				if n := taken.Load(); n > 0 {
					t.Errorf("got %d snapshots before the hooks, want none", n)
				}
				return hookErr
			},
		})
		if !errors.Is(err, hookErr) || taken.Load() != want {
			t.Errorf("got %d snapshots and error %v, want %d and %v", taken.Load(), err, want, hookErr)
		}
	}
}

func TestCapture_FailsAtTheFreezeTimeout(t *testing.T) {
	d := newBackupDriver(t, func(context.Context, cephapi.JobSnapshotRequest) error { <-t.Context().Done(); return nil })
	_, err := d.Capture(t.Context(), sitebackup.CaptureRequest{Volumes: []sitebackup.CaptureVolume{{Handle: "shared/a"}}, FreezeTimeout: 50 * time.Millisecond})
	if err == nil || !strings.Contains(err.Error(), "backupFreezeTimeout") {
		t.Errorf("got %v, want an error that names backupFreezeTimeout", err)
	}
}

func TestFlushPodVolumes_SkipsAClosingAttachment(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // Without the program sync, every flush fails.
	d := backupDriver{attachments: &attachments{dir: t.TempDir()}}
	for _, closing := range []bool{false, true} {
		if err := d.save(&attachment{ID: "one", Pool: cephapi.Shared, Volume: "a", Target: "/proc", Ready: true, Closing: closing}); err != nil {
			t.Fatal(err)
		}
		if err := d.flushPodVolumes(t.Context(), []sitebackup.CaptureVolume{{Handle: "shared/a"}}); (err == nil) != closing {
			t.Errorf("closing=%t: got %v, want a flush only of an open attachment", closing, err)
		}
	}
}

// The thaw process acts when its input ends, as it also does when noded dies.
func TestCapture_ThawsWhatAHookFroze(t *testing.T) {
	for _, fsType := range []string{"ext4", "xfs"} {
		t.Run(fsType, func(t *testing.T) {
			_, _, target := mountLoopVolume(t, fsType)
			mounted, written := &attachment{ID: "one", Pool: cephapi.Replicated, Volume: "a", Target: target, Ready: true}, make(chan error, 1)
			d := newBackupDriver(t, func(context.Context, cephapi.JobSnapshotRequest) error {
				if len(written) > 0 {
					t.Error("got a write before the snapshot, want the volume still frozen")
				}
				return errors.New("Ceph is down")
			})
			raw := &attachment{ID: "two", Pool: cephapi.Replicated, Volume: "b", Target: t.TempDir(), Ready: true}
			if err := errors.Join(d.save(mounted), d.save(raw)); err != nil {
				t.Fatal(err)
			}
			if root, err := raw.openRoot(); root != nil || err != nil {
				t.Fatalf("got the file system %v and error %v for a raw block volume, want none", root, err)
			}
			_, err := d.Capture(t.Context(), sitebackup.CaptureRequest{
				Volumes: []sitebackup.CaptureVolume{{Handle: "replicated/a"}, {Handle: "replicated/b"}}, FreezeTimeout: time.Minute,
				BeforeFreeze: func(context.Context) error {
					runTool(t, "fsfreeze", "--freeze", target)
					go func() { written <- os.WriteFile(target+"/file", nil, 0o600) }()
					return nil
				},
			})
			if err == nil || !strings.Contains(err.Error(), "Ceph is down") {
				t.Errorf("got %v, want the error of the snapshot", err)
			}
			select {
			case err = <-written:
			case <-time.After(30 * time.Second):
				runTool(t, "fsfreeze", "--unfreeze", target)
				err = errors.Join(errors.New("the volume is still frozen"), <-written)
			}
			if err != nil {
				t.Errorf("got %v, want a write after the capture", err)
			}
			poll.Until(t, 30*time.Second, "the thaw process has released the mount", func() bool {
				return syscall.Unmount(target, 0) == nil
			})
			runTool(t, "mount", "--types=tmpfs", "none", target) // The cleanup unmounts the directory.
		})
	}
}
