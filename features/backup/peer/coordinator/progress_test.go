package coordinator

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestProgress_NamesTheRunningJobs(t *testing.T) {
	var p progress
	p.setStep("backing up the volumes")
	report, finish := p.addJob(newInventory("data").groupOf(newInventory("data").volumes()[0], nil).jobs()[0].String(), 0)
	report(sitebackup.Progress{Step: "running the pre hook of pod shop/slow"})
	wantEqual(t, "step", p.total(0).Step, "backing up the volumes (PVC shop/data on node n1: running the pre hook of pod shop/slow)")
	finish(0)
	wantEqual(t, "step after the job", p.total(0).Step, "backing up the volumes")
}

func TestProgress_DropsTheEstimateOfAFailedJob(t *testing.T) {
	var p progress
	report, finish := p.addJob("job", 1000)
	report(sitebackup.Progress{Bytes: 10})
	wantEqual(t, "total during the job", p.total(0).TotalBytes, 1000)
	finish(0)
	wantEqual(t, "progress after the job", p.total(0), sitebackup.Progress{Bytes: 10, TotalBytes: 10})
}

func TestProgress_TimeLeftFollowsTheRecentSpeed(t *testing.T) {
	var p progress
	report := p.addPart(10000)
	for _, step := range []struct {
		name        string
		newStep     bool
		elapsed     time.Duration
		bytes, want int64
	}{
		{name: "at the start"},
		{name: "the first bytes", elapsed: 20 * time.Second, bytes: 1},
		{name: "slow", elapsed: 100 * time.Second, bytes: 100, want: 9900},
		{name: "stalled", elapsed: time.Hour, bytes: 100},
		{name: "fast", elapsed: time.Hour + 10*time.Second, bytes: 1000, want: 100},
		{name: "a new step", newStep: true, elapsed: time.Hour + 20*time.Second, bytes: 2000},
		{name: "faster", elapsed: time.Hour + 30*time.Second, bytes: 6000, want: 10},
	} {
		if step.newStep {
			p.setStep(step.name)
		}
		report(sitebackup.Progress{Bytes: step.bytes})
		wantEqual(t, step.name, p.total(step.elapsed).SecondsLeft, step.want)
	}
}
