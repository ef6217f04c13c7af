package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_OnlyARecentCopyOrAComingBackupProtects(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	past := rapid.SampledFrom([]time.Time{{}, now.Add(-time.Minute), now.Add(-day), now.Add(-3 * day)})
	isRecent := func(t time.Time) bool { return !t.Before(now.Add(-day)) }
	property.Check(t, 500, func(t *rapid.T) {
		p := protection{
			now: now, interval: rapid.SampledFrom([]time.Duration{0, day}).Draw(t, "interval"), isAlone: rapid.Bool().Draw(t, "alone"),
			lastRun: &sitebackup.Run{Phase: rapid.SampledFrom([]sitebackup.Phase{sitebackup.PhaseSucceeded, sitebackup.PhaseFailed}).Draw(t, "phase")},
		}
		v := sitebackup.VolumeStatus{BoundSince: past.Draw(t, "bound"), LastElsewhere: past.Draw(t, "elsewhere"), LastGood: past.Draw(t, "good")}
		v.Outcome = rapid.SampledFrom([]sitebackup.Outcome{"", sitebackup.Saved, sitebackup.Failed, sitebackup.Unsupported}).Draw(t, "outcome")
		wasTried := !v.LastGood.IsZero() || !v.LastElsewhere.IsZero() || v.Outcome == sitebackup.Failed || v.Outcome == sitebackup.Unsupported
		waits := isRecent(v.BoundSince) && !wasTried && p.interval > 0 && !p.isAlone && p.lastRun.Phase != sitebackup.PhaseFailed
		if got, want := p.problemOf(v), v.BoundSince.IsZero() || isRecent(v.LastElsewhere) || waits; (got == "") != want {
			t.Fatalf("got the problem %q for %+v and %+v, want protected=%v", got, v, p, want)
		}
	})
}

func TestStatus_WarnsAboutTheVolumesOfASingleHost(t *testing.T) {
	f := newFixture(t)
	f.config = peer.Default()
	f.openErr = sitebackup.ErrNoOnSiteBackups
	for _, hasSecond := range []bool{false, true} {
		f.summary.hasSecondHost = func() (bool, error) { return hasSecond, nil }
		f.summary.refresh(t.Context())
		wantEqual(t, "a backup is scheduled", *f.summary.wantsOnSite.Load(), hasSecond)
		if warnings := f.reporter().warnings(); hasSecond {
			wantEqual(t, "warnings", len(warnings), 0)
		} else {
			wantText(t, warnings, "PVC shop/data, because the site has only one host")
		}
	}
}

func TestProperty_LackOfRoomKeepsTheSetsThatMatter(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		var sets []sitebackup.SetInfo
		for i := range rapid.IntRange(1, 12).Draw(t, "sets") {
			set := sitebackup.SetInfo{Set: sitebackup.Set{Format: 1, ID: fmt.Sprint(i), Scheduled: rapid.Bool().Draw(t, "scheduled")}}
			set.Pinned = rapid.IntRange(0, 5).Draw(t, "pinned") == 0
			if rapid.IntRange(0, 3).Draw(t, "saved") == 0 {
				set.Volumes = []sitebackup.Volume{{UID: "data", VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Saved}}}
			}
			sets = append(sets, set)
		}
		scheduled := sets[0].Scheduled
		mustStay, newer := map[string]bool{}, 0
		lastCopy := slices.IndexFunc(sets, func(set sitebackup.SetInfo) bool { return len(set.Volumes) > 0 })
		for i, set := range sets {
			mustStay[set.ID] = set.Pinned || i == lastCopy || set.Scheduled && !scheduled || set.Scheduled == scheduled && newer < minSets
			if set.Scheduled == scheduled {
				newer++
			}
		}
		for {
			id := oldestDispensable(sets, scheduled, newInventory("data").volumes(), nil)
			if id == "" {
				break
			}
			if mustStay[id] {
				t.Fatalf("set %s was given up", id)
			}
			sets = slices.DeleteFunc(sets, func(set sitebackup.SetInfo) bool { return set.ID == id })
		}
		plain := slices.DeleteFunc(sets, func(set sitebackup.SetInfo) bool { return mustStay[set.ID] })
		if len(plain) > 2 { // The other series keeps its newest set and its last copy of the volume.
			t.Fatalf("got the further sets %+v, want them to be given up", plain)
		}
	})
}

func TestSchedule_FirstOnSiteBackupWaitsForTheSetup(t *testing.T) {
	plan := newSchedule(peer.Default())
	at := func(hour, minute int) time.Time { return time.Date(2030, 1, 1, hour, minute, 0, 0, time.UTC) }
	wantEqual(t, "first backup of a site from 01:50", plan.next(sitebackup.State{BackupScheduleFrom: at(1, 50)}), at(3, 50))
	wantEqual(t, "first backup of a site from 09:00", plan.next(sitebackup.State{BackupScheduleFrom: at(9, 0)}), at(26, 0))
	wantEqual(t, "later backup", plan.next(sitebackup.State{BackupScheduleFrom: at(1, 50), Backup: &sitebackup.Run{}}), at(2, 0))
}
