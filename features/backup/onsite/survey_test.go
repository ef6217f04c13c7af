package onsite

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const gib = 1 << 30

func ownPassword(m sitebackup.Marker) (sitebackup.Secret, error) {
	if m.ID != "site" {
		return "", errors.New("another cluster has sealed it")
	}
	return password, nil
}

func TestProperty_SurveyChoosesTheNewestCopyAndAnotherHost(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		w, ctx := &writer{t: t}, context.Background()
		var hosts []Host
		newest, foreign := -1, map[*memoryStore]map[string]string{}
		for i := range rapid.IntRange(1, 5).Draw(t, "hosts") {
			s := &memoryStore{isDown: rapid.IntRange(0, 3).Draw(t, "down") == 0}
			s.space.AvailableBytes = rapid.Int64Range(0, 4).Draw(t, "free") * gib
			sets := rapid.IntRange(0, 3).Draw(t, "sets")
			w.counter = 0 // All copies have the same history.
			for range sets {
				w.backUp(s)
			}
			if sets > 0 && rapid.IntRange(0, 3).Draw(t, "foreign") == 0 {
				must(t, catalog.WriteMarker(ctx, s, sitebackup.Marker{ID: "other"}))
				foreign[s] = s.snapshot()
			} else if sets > 0 && !s.isDown {
				newest = max(newest, sets)
			}
			node := fmt.Sprint("node", rapid.IntRange(0, i).Draw(t, "node"))
			hosts = append(hosts, Host{Name: fmt.Sprint(i), Node: node, IsWorker: rapid.Bool().Draw(t, "worker"), Store: s})
		}
		survey := Inspect(ctx, hosts, "", ownPassword)
		survey.Measure(ctx)
		primary := survey.Primary()
		if (primary == nil) != (newest < 0) || primary != nil && len(primary.Sets) != newest {
			t.Fatalf("got the primary copy %+v, want one with %d sets", primary, newest)
		}
		if primary != nil {
			if second, err := survey.Second(primary); err == nil && (second.Node == primary.Node || second.Err != nil) {
				t.Fatalf("got the second copy %+v, want a usable one on another host than %s", second, primary.Node)
			}
		}
		must(t, survey.EraseIf(ctx, func(*Copy) bool { return true }))
		for s, before := range foreign {
			if !maps.Equal(s.objects, before) {
				t.Fatal("another cluster's copy was changed")
			}
		}
	})
}

// Two copies may each have got sets of their own, as on the two sides of a split. Neither may overwrite the other.
func TestProperty_DivergedCopyIsLeftAlone(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		w, a, b := &writer{t: t}, &memoryStore{}, &memoryStore{}
		w.backUp(a)
		b.objects = a.snapshot()
		added := [2]int{rapid.IntRange(0, 3).Draw(t, "sets of a"), rapid.IntRange(0, 3).Draw(t, "sets of b")}
		for i, s := range []*memoryStore{a, b} {
			for range added[i] {
				w.backUp(s)
			}
		}
		hosts := []Host{{Name: "a", Store: a}, {Name: "b", Store: b, IsWorker: rapid.Bool().Draw(t, "worker")}}
		survey := Inspect(context.Background(), hosts, "", ownPassword)
		if _, err := survey.Second(survey.Primary()); (err != nil) != (added[0] > 0 && added[1] > 0) {
			t.Fatalf("got %v for the second copy after %v separate sets", err, added)
		}
	})
}

func TestSurvey_StartsNoNewBackupsWhileTheirHostsAreDown(t *testing.T) {
	roomy := sitebackup.DiskSpace{AvailableBytes: 10 * gib}
	hosts := []Host{{Name: "a", Store: &memoryStore{isDown: true}}, {Name: "b", Store: &memoryStore{space: roomy}}, {Name: "c", Store: &memoryStore{space: roomy}}}
	if err := Inspect(t.Context(), hosts, "", ownPassword).Missing(); !errors.Is(err, sitebackup.ErrNoOnSiteBackups) {
		t.Errorf("got %v although no host had a copy", err)
	}
	hosts[0].Position = 1
	if err := Inspect(t.Context(), hosts, "", ownPassword).Missing(); errors.Is(err, sitebackup.ErrNoOnSiteBackups) || !strings.Contains(err.Error(), "a does not answer") {
		t.Errorf("got %v, want an error about the host that had the copy", err)
	}
}

func TestProperty_BackupsKeepToTheirShare(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		newCopy := func() *Copy {
			space := sitebackup.DiskSpace{UsedBytes: rapid.Int64Range(0, 100*gib).Draw(t, "used"), AvailableBytes: rapid.Int64Range(0, 100*gib).Draw(t, "free")}
			return &Copy{Host: Host{Store: &memoryStore{}}, Space: space}
		}
		primary, second := newCopy(), newCopy()
		budget := NewBudget(primary, second)
		var stored int64
		for i, size := range rapid.SliceOfN(rapid.Int64Range(1, 8*gib), 0, 30).Draw(t, "packs") {
			name := fmt.Sprintf("repositories/%s/data/00/%d", rapid.SampledFrom([]string{"site-1", "pvc-a-1"}).Draw(t, "repository"), i)
			if err := budget.Put(context.Background(), name, strings.NewReader(""), size); err == nil {
				stored += size
			} else if !errors.Is(err, sitebackup.ErrFull) {
				t.Fatal(err)
			}
		}
		for _, space := range []sitebackup.DiskSpace{primary.Space, second.Space} {
			if left := space.AvailableBytes - stored; stored > 0 && (left < stored || left < (space.UsedBytes+space.AvailableBytes)/5 || left < gib) {
				t.Fatalf("got %d bytes on %+v, want at most half of the free space, and a fifth of the disk left", stored, space)
			}
		}
	})
}
