package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// backupDaemon starts a run, answers the first poll with firstErr or with progress, and then reports the end.
func backupDaemon(firstErr error, end sitebackup.Run, state sitebackup.SetState) *fakeDaemon {
	end.ID = "20270102-020000"
	running := sitebackup.Run{ID: end.ID, Phase: sitebackup.PhaseRunning, Progress: sitebackup.Progress{Bytes: 1 << 20, TotalBytes: 2 << 30, SecondsLeft: 90}}
	var polled atomic.Bool
	return &fakeDaemon{handler: hostapi.NewMux(hostapi.AdminSocket, []hostapi.Handler{
		hostapi.Handle(sitebackup.CreateRoute, func(context.Context, hostapi.None) (sitebackup.Run, error) { return running, nil }),
		hostapi.Handle(sitebackup.VerifyRoute, func(context.Context, sitebackup.SetRequest) (sitebackup.Run, error) { return running, nil }),
		hostapi.Handle(sitebackup.ListRoute, func(context.Context, hostapi.None) (sitebackup.SetList, error) {
			return sitebackup.SetList{Sets: []sitebackup.SetInfo{{Set: sitebackup.Set{Format: 1, ID: end.ID}, State: state}}}, nil
		}),
		hostapi.Handle(sitebackup.StatusRoute, func(context.Context, hostapi.None) (sitebackup.Status, error) {
			if polled.Swap(true) {
				return sitebackup.Status{State: sitebackup.State{Backup: &end, Verify: &end}}, nil
			}
			return sitebackup.Status{State: sitebackup.State{Backup: &running, Verify: &running}}, firstErr
		}),
	})}
}

func TestBackupRuns_ExitCodeAndOutput(t *testing.T) {
	withProblem := sitebackup.Run{Phase: sitebackup.PhaseSucceeded, Problems: []string{"shop/db is missing"}}
	for _, tc := range []struct {
		command  string
		firstErr error
		end      sitebackup.Run
		state    sitebackup.SetState
		code     int
		want     string
	}{
		{command: "create", end: sitebackup.Run{Phase: sitebackup.PhaseSucceeded}, want: "1.0 MiB of 2.0 GiB, about 90s left"},
		{command: "create --no-wait", end: withProblem},
		{command: "create", end: withProblem, code: 2, want: "shop/db is missing"},
		{command: "create", end: sitebackup.Run{Phase: sitebackup.PhaseSucceeded}, state: sitebackup.Partial, code: 2, want: "the set is partial"},
		{command: "verify", end: sitebackup.Run{Phase: sitebackup.PhaseFailed, Problems: []string{"site-1 is damaged"}}, code: 1, want: "site-1 is damaged"},
		{command: "verify", end: withProblem, code: 2, want: "shop/db is missing"},
		{command: "verify", end: sitebackup.Run{Phase: sitebackup.PhaseCancelled}, code: 1, want: "cancelled"},
		{command: "create", firstErr: errors.New("no leader"), end: sitebackup.Run{Phase: sitebackup.PhaseFailed, Error: "interrupted"}, code: 1, want: "failed: interrupted"},
	} {
		got, code := backupDaemon(tc.firstErr, tc.end, cmp.Or(tc.state, sitebackup.Complete)).run(t, "backup "+tc.command+" -o json", ""), 0
		if got.Err != nil {
			code = exitCode(got.Err)
		}
		if code != tc.code || json.Valid([]byte(got.Stdout)) != (code != 1) || !strings.Contains(fmt.Sprint(got.Stderr, got.Err), tc.want) {
			t.Errorf("got exit code %d and %+v, want %+v", code, got, tc)
		}
	}
}

func TestBackupCancel_AsksAboutHeldVolumes(t *testing.T) {
	var cancelled atomic.Bool
	daemon := &fakeDaemon{handler: hostapi.NewMux(hostapi.AdminSocket, []hostapi.Handler{
		hostapi.Handle(sitebackup.CancelRoute, func(context.Context, hostapi.None) (sitebackup.CancelResult, error) {
			cancelled.Store(true)
			return sitebackup.CancelResult{}, nil
		}),
	})}
	got := daemon.run(t, "backup cancel", "n\n")
	question := strings.Join(strings.Fields(got.Stderr), " ")
	if got.Err == nil || cancelled.Load() || !strings.Contains(question, "are then deleted without being saved") {
		t.Errorf("got %+v and a cancellation: %t, want a declined question that names the deletion of volumes", got, cancelled.Load())
	}
}

// hungDaemon never answers.
type hungDaemon struct{}

func (hungDaemon) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestBackupRestore_WaitEndsWithoutAVerdictIfTheDaemonHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		c := &cobra.Command{}
		c.SetContext(ctx)
		c.SetErr(io.Discard)
		err := new(volumeRestore).await(c, hungDaemon{})
		if ctx.Err() != nil || !strings.Contains(fmt.Sprint(err), "the restore may continue") {
			t.Errorf("got %v and the context's error %v, want an early error that leaves the result open", err, ctx.Err())
		}
	})
}

func TestBackupList_OnBareHost(t *testing.T) {
	disk, config := t.TempDir(), filepath.Join(t.TempDir(), "controld.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "stateDir: %s\nbackupDirectory: {peer: a, path: %s}\n", t.TempDir(), disk), 0o600); err != nil {
		t.Fatal(err)
	}
	list := func() helptest.Result { return helptest.Run(t, root(), "--config="+config+" backup list latest", "") }
	if got := list(); !strings.Contains(fmt.Sprint(got.Err), "mount the disk") {
		t.Errorf("without a disk: got %+v, want advice to mount it", got)
	}
	c := catalog.Catalog{Store: destination.Directory(disk), Password: catalog.NewPassword()}
	volume := sitebackup.Volume{Claim: sitebackup.Claim{Namespace: "shop", Name: "db"}, VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Failed}}
	set := sitebackup.Set{ID: "20270102-020000", Volumes: []sitebackup.Volume{volume}}
	if err := errors.Join(catalog.WriteMarker(t.Context(), c.Store, sitebackup.Marker{ID: "a"}), c.WriteSet(t.Context(), set)); err != nil {
		t.Fatal(err)
	}
	if got := list(); got.Err != nil || !strings.Contains(got.Stdout, set.ID+"  partial") || !strings.Contains(got.Stdout, "shop/db  failed") {
		t.Errorf("got %+v, want the partial set and its failed volume", got)
	}
}

func TestBackupStatus_ShowsAgeWithoutControlCharacters(t *testing.T) {
	volume := sitebackup.VolumeStatus{LastGood: time.Now().Add(-26 * time.Hour), Reason: "hook \x1b[2J output"}
	var out strings.Builder
	err := printBackupStatus(&out, sitebackup.Status{Volumes: []sitebackup.VolumeStatus{volume}})
	if got := out.String(); err != nil || !strings.Contains(got, "26h ago") || strings.Contains(got, "\x1b") {
		t.Errorf("got %q and %v, want the age and no escape sequence", got, err)
	}
}

func TestBackupOutput_ShowsProblems(t *testing.T) {
	var out strings.Builder
	set := sitebackup.Set{Format: 1, MissingHosts: map[string]string{"n1": "the node is down"}}
	warnAboutMissingHosts(&out, set)
	printBackupRun(&out, "backup", &sitebackup.Run{Phase: sitebackup.PhaseSucceeded, Problems: []string{"shop/db is missing"}})
	err := printBackupSets(&out, []sitebackup.SetInfo{{Set: set, State: sitebackup.Damaged}})
	for _, want := range []string{"configuration files of n1", "finished with 1 problem", "failed"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("got %q and %v, want %q", out.String(), err, want)
		}
	}
}
