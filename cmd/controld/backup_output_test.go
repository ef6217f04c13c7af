package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestBackupSet_NamesThePVCWhoseDataIsDamaged(t *testing.T) {
	set := sitebackup.SetInfo{Set: sitebackup.Set{Format: 1}, State: sitebackup.Damaged, Damage: map[string]string{"broken": "a pack differs"}}
	for _, name := range []string{"broken", "intact"} {
		volume := sitebackup.Volume{Claim: sitebackup.Claim{Namespace: "shop", Name: name}}
		volume.Outcome, volume.Data.Repository = sitebackup.Saved, name
		set.Volumes = append(set.Volumes, volume)
	}
	var out strings.Builder
	if err := printBackupSet(&out, set); err != nil {
		t.Fatal(err)
	}
	if want := regexp.MustCompile(`shop/broken +damaged .*\nshop/intact +saved`); !want.MatchString(out.String()) {
		t.Errorf("got %q, want a match of %s", out.String(), want)
	}
}

func TestBackupStatus_TellsAnOldErrorFromTheRunningAttempt(t *testing.T) {
	var out strings.Builder
	restore := sitebackup.Restore{Phase: sitebackup.PhaseRunning, Error: "permission denied; retrying"}
	err := printBackupStatus(&out, sitebackup.Status{Restores: []sitebackup.Restore{restore}})
	if want := "in the previous attempt: permission denied\n"; err != nil || !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q and %v, want the end %q", out.String(), err, want)
	}
}

func TestBackupDelete_DryRunShowsTheRefusal(t *testing.T) {
	const id = "20270102-020000"
	daemon := &fakeDaemon{handler: hostapi.NewMux(hostapi.AdminSocket, []hostapi.Handler{
		hostapi.Handle(sitebackup.ListRoute, func(context.Context, hostapi.None) (sitebackup.SetList, error) {
			return sitebackup.SetList{Sets: []sitebackup.SetInfo{{Set: sitebackup.Set{Format: 1, ID: id}}}}, nil
		}),
		hostapi.Handle(sitebackup.StatusRoute, func(context.Context, hostapi.None) (sitebackup.Status, error) {
			return sitebackup.Status{Restores: []sitebackup.Restore{{Claim: sitebackup.Claim{Namespace: "shop", Name: "db"}, Set: id}}}, nil
		}),
	})}
	got := daemon.run(t, "backup delete "+id+" --dry-run", "")
	if want := "PVC shop/db has yet to be restored"; !strings.Contains(fmt.Sprint(got.Err), want) {
		t.Errorf("got %+v, want the error %q", got, want)
	}
}

func TestPrintBackupStatus_NamesTheTakeOverOnlyForInheritedSets(t *testing.T) {
	for _, inherited := range []int{0, 3} {
		var out strings.Builder
		if err := printBackupStatus(&out, sitebackup.Status{InheritedSets: inherited}); err != nil {
			t.Fatal(err)
		}
		if got, want := strings.Contains(out.String(), "--take-over"), inherited > 0; got != want {
			t.Errorf("%d inherited sets: got %q, want advice=%t", inherited, out.String(), want)
		}
	}
}
