package sitesections

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections/sectionstest"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newWork stores the setup of Ceph on a, b and c, with a disk on a and one on d.
func newWork(t *testing.T, site *sectionstest.Site) *deferredWork {
	local := store.New(store.Options{})
	w := &deferredWork{
		records:   records.Store{Local: local, Proposer: store.NewLocal(local)},
		clusterID: func() uint64 { return 1 }, admin: site, log: slog.New(slog.DiscardHandler),
		nodes: func() (map[string]bool, bool) { return maps.Clone(site.Facts.Nodes), true },
	}
	must(t, w.replace(t.Context(), sections.Deferred{
		Monitors: []string{"a", "b", "c"}, Disks: []cephapi.AddDiskRequest{{Node: "a", Device: "/dev/sdb"}, {Node: "d", Device: "/dev/sdb"}},
	}))
	return w
}

// leadFor runs one leadership term.
func leadFor(t *testing.T, w *deferredWork, term time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), term)
	defer cancel()
	must(t, w.lead(ctx))
}

func expectStatus(t *testing.T, w *deferredWork, parts ...string) {
	t.Helper()
	if got := health.Messages(w.warnings()); !slices.EqualFunc(got, parts, strings.Contains) {
		t.Errorf("got the status %q, want %q", got, parts)
	}
}

func TestLead_DoesEachPartOnceAsItsHostsJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := sectionstest.New("a")
		w := newWork(t, site)
		leadFor(t, w, time.Minute)
		expectStatus(t, w, "waits for b, c to join", "waits for Ceph's monitors", "waits for d to join")
		site.Join("b", "c")
		leadFor(t, w, time.Minute)
		expectStatus(t, w, "waits for d to join")
		site.Ceph.Disks, site.UsedDisks = nil, map[string]bool{} // The operator removes and erases the disk of a.
		site.Join("d")
		leadFor(t, w, time.Minute)
		expectStatus(t, w)
		if len(site.Changes) != 3 || len(site.Ceph.Disks) != 1 || site.Ceph.Disks[0].Node != "d" {
			t.Errorf("got the changes %v and the disks %v, want three changes and only the disk of d", site.Changes, site.Ceph.Disks)
		}
	})
}

func TestLead_FollowsTheChangeOfThePreviousLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := sectionstest.New("a", "b", "c", "d")
		w := newWork(t, site)
		site.CutStreams = 1
		if leadFor(t, w, time.Millisecond); !site.Ceph.Unfinished {
			t.Fatalf("got %+v, want an unfinished setup", site.Ceph)
		}
		leadFor(t, w, time.Minute)
		expectStatus(t, w)
		if site.Ceph.Unfinished || len(site.Ceph.Disks) != 2 {
			t.Errorf("got %+v, want a finished setup with two disks", site.Ceph)
		}
	})
}

func TestLead_ReportsADiskWithDataAndAddsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := sectionstest.New("a", "b", "c", "d")
		w := newWork(t, site)
		site.UsedDisks["a /dev/sdb"] = true
		leadFor(t, w, time.Hour)
		expectStatus(t, w, "/dev/sdb is not empty", "the disk /dev/sdb of a is due")
		must(t, w.replace(t.Context(), sections.Deferred{}))
		expectStatus(t, w)
		if len(site.Ceph.Disks) != 1 || site.Ceph.Disks[0].Node != "d" {
			t.Errorf("got the disks %v, want only that of d", site.Ceph.Disks)
		}
	})
}

func TestReplace_WritesNothingForEqualWork(t *testing.T) {
	w := newWork(t, sectionstest.New())
	before, err := w.read()
	must(t, err)
	must(t, w.replace(t.Context(), before.Work))
	if after, err := w.read(); err != nil || after.version != before.version {
		t.Errorf("got the version %v and %v, want %v", after.version, err, before.version)
	}
}

func TestLead_IgnoresRestoredWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := sectionstest.New("a", "b", "c", "d")
		w := newWork(t, site)
		w.clusterID = func() uint64 { return 2 }
		if leadFor(t, w, time.Minute); len(site.Changes) > 0 {
			t.Errorf("got the changes %v, want none", site.Changes)
		}
	})
}
