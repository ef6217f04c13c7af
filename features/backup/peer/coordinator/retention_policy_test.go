package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const day = 24 * time.Hour

var firstNight = time.Date(2026, 1, 1, 2, 0, 0, 0, time.UTC)

// setHistory is the sets of a destination, from the newest.
type setHistory []sitebackup.SetInfo

// with adds a set, and deletes those that then expire.
func (h setHistory) with(set sitebackup.SetInfo, expired func(setHistory) []string) setHistory {
	h = append(setHistory{set}, h...)
	ids := expired(h)
	return slices.DeleteFunc(h, func(set sitebackup.SetInfo) bool { return slices.Contains(ids, set.ID) })
}

func (h setHistory) ids(include func(sitebackup.SetInfo) bool) (ids []string) {
	for _, set := range h {
		if include(set) {
			ids = append(ids, set.ID)
		}
	}
	return ids
}

func anySet(sitebackup.SetInfo) bool          { return true }
func isScheduled(set sitebackup.SetInfo) bool { return set.Scheduled }

func (p policy) expiredOf(h setHistory) []string {
	return p.expired(h, newInventory("data").volumes(), nil)
}

// nightlySet is a complete set. Its ID is the true date, whatever the clock's error.
func nightlySet(night int, clockError time.Duration) sitebackup.SetInfo {
	started := firstNight.Add(time.Duration(night) * day)
	saved := sitebackup.Volume{UID: "data", VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Saved}}
	return sitebackup.SetInfo{State: sitebackup.Complete, Set: sitebackup.Set{
		Format: 1, ID: started.Format(time.DateOnly), Scheduled: true, Started: started.Add(clockError), Volumes: []sitebackup.Volume{saved},
	}}
}

var policies = rapid.Custom(func(t *rapid.T) policy {
	count := rapid.IntRange(0, 4)
	return policy{newest: 1 + count.Draw(t, "newest"), daily: count.Draw(t, "daily"), weekly: count.Draw(t, "weekly"), monthly: count.Draw(t, "monthly")}
})

// drawSets returns sets of every kind and state in the order of their creation. The clock may also make the given jumps.
func drawSets(t *rapid.T, jumps ...time.Duration) (sets []sitebackup.SetInfo) {
	var clock time.Duration
	for i := range rapid.IntRange(1, 60).Draw(t, "sets") {
		clock += rapid.SampledFrom(append([]time.Duration{time.Minute, day, day, 9 * day, 40 * day}, jumps...)).Draw(t, "step")
		set := nightlySet(0, clock)
		set.ID, set.Scheduled = fmt.Sprint(i), rapid.Bool().Draw(t, "scheduled")
		switch rapid.IntRange(0, 7).Draw(t, "fault") {
		case 1:
			set.State, set.Volumes[0].Outcome = sitebackup.Partial, sitebackup.Failed
		case 2:
			set.State, set.MissingHosts = sitebackup.Partial, map[string]string{"n1": "the node is down"}
		case 3:
			set.State, set.MissingSupply = sitebackup.Partial, []string{"image"}
		case 4:
			set.State, set.Damage = sitebackup.Damaged, map[string]string{"": "a pack is corrupt"}
		case 5:
			set.State, set.Volumes = sitebackup.Partial, append(set.Volumes, sitebackup.Volume{UID: "nfs", VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Unsupported}})
		}
		sets = append(sets, set)
	}
	return sets
}

func TestPolicy_DefaultHistoryOfAYear(t *testing.T) {
	for name, fault := range map[string]func(*sitebackup.SetInfo){
		"complete sets": func(*sitebackup.SetInfo) {},
		"an unsupported volume": func(set *sitebackup.SetInfo) {
			set.State, set.Volumes[0].Outcome = sitebackup.Partial, sitebackup.Unsupported
		},
		"a volume that always fails": func(set *sitebackup.SetInfo) {
			set.State, set.Volumes[0].Outcome = sitebackup.Partial, sitebackup.Failed
		},
	} {
		var h setHistory
		for night := range 365 {
			set := nightlySet(night, 0)
			fault(&set)
			h = h.with(set, newPolicy(peer.Default()).expiredOf)
		}
		const want = "12-31 12-30 12-29 12-28 12-27 12-26 12-25 12-21 12-14 12-07 12-01 11-01 10-01 09-01 08-01 07-01"
		wantEqual(t, name, strings.ReplaceAll(strings.Join(h.ids(anySet), " "), "2026-", ""), want)
	}
}

func TestPolicy_PrefersTheCompleteSetOfAPeriod(t *testing.T) {
	var h setHistory
	for night := range 40 {
		set := nightlySet(night, 0)
		if night < 3 {
			set.State, set.Volumes[0].Outcome = sitebackup.Partial, sitebackup.Failed
		}
		h = h.with(set, policy{newest: 1, monthly: 2}.expiredOf)
	}
	wantEqual(t, "sets", strings.Join(h.ids(anySet), " "), "2026-02-09 2026-02-01 2026-01-04")
}

func TestProperty_ManualSetsDisplaceNoScheduledSet(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		p := policies.Draw(t, "policy")
		var mixed, alone setHistory
		for _, set := range drawSets(t) {
			mixed = mixed.with(set, p.expiredOf)
			if set.Scheduled {
				alone = alone.with(set, p.expiredOf)
			}
		}
		if got, want := mixed.ids(isScheduled), alone.ids(anySet); !slices.Equal(got, want) {
			t.Fatalf("got the scheduled sets %v, want %v as without manual sets", got, want)
		}
	})
}

// expiredInRelease020 is the rule of 0.2.0, for which neither missing hosts nor unsupported volumes made a set partial.
func expiredInRelease020(h setHistory, keep int) (ids []string) {
	var complete, others int
	needsSet, hasCopy := true, false
	for _, set := range h {
		retained, v := complete < keep, set.Volumes[0]
		if set.State != sitebackup.Damaged && len(set.MissingSupply) == 0 && v.Outcome != sitebackup.Failed {
			complete++
		} else if others++; others > keep {
			retained = false
		}
		if needsSet && v.Outcome == sitebackup.Saved && (isGood(set, v) || !hasCopy) {
			needsSet, hasCopy, retained = !isGood(set, v), true, true
		}
		if !retained {
			ids = append(ids, set.ID)
		}
	}
	return ids
}

func TestProperty_RetentionKeepsWhatTheLastReleaseKept(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		p := policies.Draw(t, "policy")
		var current, released setHistory
		for _, set := range drawSets(t, -50*day) {
			current = current.with(set, p.expiredOf)
			released = released.with(set, func(h setHistory) []string { return expiredInRelease020(h, p.newest) })
			for _, id := range released.ids(anySet) {
				if got := current.ids(anySet); !slices.Contains(got, id) {
					t.Fatalf("got the sets %v, want at least %v", got, released.ids(anySet))
				}
			}
		}
	})
}

func TestProperty_RetentionBoundsTheNumberOfSets(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		p := policies.Draw(t, "policy")
		var h setHistory
		for _, set := range drawSets(t, -50*day) {
			h = h.with(set, p.expiredOf)
		}
		const grades, copies = 3, 2
		if got, limit := h.ids(isScheduled), grades*p.newest+p.daily+p.weekly+p.monthly+copies; len(got) > limit {
			t.Fatalf("got the scheduled sets %v, want at most %d", got, limit)
		}
	})
}

// Ten nights with a wrong clock touch at most two months, so four of the six monthly sets must stay.
func TestProperty_WrongClockKeepsTheHistory(t *testing.T) {
	expired := newPolicy(peer.Default()).expiredOf
	property.Check(t, 30, func(t *rapid.T) {
		wrongFrom := rapid.IntRange(200, 260).Draw(t, "first wrong night")
		wrongUntil := wrongFrom + rapid.IntRange(1, 10).Draw(t, "wrong nights")
		clockError := time.Duration(rapid.OneOf(rapid.IntRange(-200, 200), rapid.IntRange(-20000, 20000)).Draw(t, "error in days")) * day
		var h setHistory
		for night := range wrongFrom {
			h = h.with(nightlySet(night, 0), expired)
		}
		// A set with a date in the near future stands for that month until it expires.
		for night := wrongFrom; night < wrongUntil+400; night++ {
			set := nightlySet(night, 0)
			if night < wrongUntil {
				set = nightlySet(night, clockError)
			}
			h = h.with(set, expired)
			if got, limit := h.ids(anySet), nightlySet(night-89, 0).ID; got[0] != set.ID || got[len(got)-1] > limit {
				t.Fatalf("got the sets %v, want %s and one from %s or earlier", got, set.ID, limit)
			}
		}
		if got := h.ids(anySet); got[len(got)-1] < nightlySet(wrongUntil, 0).ID {
			t.Fatalf("got the sets %v, want those with a wrong date to have expired", got)
		}
	})
}
