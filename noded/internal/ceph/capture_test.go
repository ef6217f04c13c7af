package ceph

import (
	"context"
	"errors"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
)

// newBackupDriver returns a driver whose leader takes snapshots with a function.
func newBackupDriver(t *testing.T, snapshot func(context.Context, cephapi.JobSnapshotRequest) error) backupDriver {
	leader := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, []hostapi.Handler{hostapi.Handle(cephapi.JobSnapshotRoute, hostapi.NoResponse(snapshot))}))
	t.Cleanup(leader.Close)
	return backupDriver{attachments: &attachments{dir: t.TempDir()}, leader: hostapi.Endpoint{Client: leader.Client(), URL: leader.URL}}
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
