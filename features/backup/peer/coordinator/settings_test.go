package coordinator

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// liveFixture is a fixture with the disks /a, /b and /c, whose settings a test changes.
type liveFixture struct {
	*fixture
	live  *feature.LiveConfig
	disks map[string]catalog.Catalog // by the destination's name
}

func newLiveFixture(t *testing.T) *liveFixture {
	f := &liveFixture{fixture: newFixture(t), live: feature.NewLiveConfig(peer.Config{}), disks: map[string]catalog.Catalog{}}
	for _, path := range []string{"/a", "/b", "/c"} { // With one password, only the name tells them apart.
		f.disks[path+" on p"] = catalog.Catalog{Store: destinationtest.Directory(t), Password: f.Password}
	}
	f.settings = (&feature.Peer{Live: f.live}).CurrentConfig
	f.runs.Destination = f.settings.destination
	f.open = func(context.Context, sitebackup.Access) (session, error) {
		name := f.settings.destination()
		if name == sitebackup.OnSite {
			return session{}, sitebackup.ErrNoOnSiteBackups
		}
		return session{Catalog: f.disks[name], executor: f, destination: name}, nil
	}
	f.summary.settings, f.summary.runs, f.summary.open = f.settings, f.runs, f.open
	f.summary.hasClaims = func() bool { return false }
	f.holds = &Holds{runs: f.runs}
	return f
}

// use sets the disk. If path is empty, the site has no destination, and no PVC for the default backup.
func (f *liveFixture) use(path string, site peer.SiteConfig) {
	if path != "" {
		site.BackupDirectory = peer.BackupDirectory{Peer: "p", Path: path}
	}
	f.live.Set(peer.Config{SiteConfig: site})
}

func (f *liveFixture) setsAt(name string) (ids []string) {
	if name == sitebackup.OnSite {
		return nil
	}
	sets, err := f.disks[name].Sets(f.t.Context())
	must(f.t, err)
	for _, set := range sets {
		ids = append(ids, set.ID)
	}
	return ids
}

// backUp runs the steps of a backup that need no restic, and calls between before each and at the end.
func (f *liveFixture) backUp(sequence int, between func()) (sitebackup.Run, error) {
	return f.start(f.t.Context(), operation.Backup, false, func(_ context.Context, s session) (string, work, error) {
		return setID(sequence), func(ctx context.Context, run sitebackup.Run, _ *progress) ([]string, error) {
			set := sitebackup.Set{Format: sitebackup.Format, ID: run.ID, Cluster: run.Cluster, Started: run.Started}
			set.Volumes = []sitebackup.Volume{{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}, UID: "data", Outcome: sitebackup.Saved}}
			for _, step := range []func() error{
				func() error { return f.confirm(ctx, s) },
				func() error { return s.WriteSet(ctx, set) },
				func() error { return f.applyRetention(ctx, s, func(string) bool { return false }) },
				func() error { f.summary.refresh(ctx); return nil },
			} {
				between()
				if err := step(); err != nil {
					return nil, err
				}
			}
			between()
			return nil, nil
		}, nil
	})
}

func setID(sequence int) string { return fmt.Sprintf("20270101-%06d", sequence) }

// For any changes of the settings between and during runs, each run changes only the destination that was current at its
// start, and the status claims only sets that the current destination has.
func TestRuns_UseOneDestinationEach(t *testing.T) {
	paths := rapid.SampledFrom([]string{"/a", "/b", "/c", ""})
	const unchanged = "unchanged"
	property.Check(t, 30, func(r *rapid.T) {
		f := newLiveFixture(t)
		keep := map[string]int{"/a": 1, "/b": 2, "/c": 3, "": 1}
		use := func(path string) { f.use(path, peer.SiteConfig{BackupKeep: keep[path]}) }
		for sequence := range rapid.IntRange(1, 6).Draw(r, "runs") {
			path := paths.Draw(r, "before the run")
			during := slices.Repeat([]string{unchanged}, 5)
			for range rapid.IntRange(0, 2).Draw(r, "changes during the run") {
				during[rapid.IntRange(0, 4).Draw(r, "step")] = paths.Draw(r, "to")
			}
			isDisturbed := slices.ContainsFunc(during, func(p string) bool { return p != unchanged && p != path })
			use(path)
			f.checkClaims(r)
			own, before := f.settings.destination(), map[string][]string{}
			for name := range f.disks {
				before[name] = f.setsAt(name)
			}
			run, err := f.backUp(sequence, func() {
				if during[0] != unchanged {
					use(during[0])
				}
				during = during[1:]
			})
			if (err != nil) != (path == "") {
				r.Fatalf("got %v from the start at %q", err, own)
			}
			if err != nil {
				continue
			}
			status := f.await(run, nil)
			for name := range f.disks {
				if got := f.setsAt(name); name != own && !slices.Equal(got, before[name]) {
					r.Fatalf("got %v at %s after a run at %s, want %v", got, name, own, before[name])
				}
			}
			if got, want := len(f.setsAt(own)), min(len(before[own]), keep[path]); got < want {
				r.Fatalf("got %d sets at %s, want at least %d", got, own, want)
			}
			if !isDisturbed && (status.Backup.Phase != sitebackup.PhaseSucceeded || status.LastGoodSet != run.ID || len(f.setsAt(own)) > keep[path]) {
				r.Fatalf("got %+v, %+v and the sets %v, want a success with retention", status, status.Backup, f.setsAt(own))
			}
			if status.Backup.Phase != sitebackup.PhaseSucceeded && status.Backup.Error != errDestinationChanged.Error() {
				r.Fatalf("got %+v, want a success or the change as the cause", status.Backup)
			}
			f.checkClaims(r)
		}
	})
}

func (f *liveFixture) checkClaims(r *rapid.T) {
	status, err := f.reporter().status()
	must(f.t, err)
	claimed := []string{status.LastGoodSet}
	for _, v := range status.Volumes {
		claimed = append(claimed, v.LastGoodSet)
	}
	if status.Backup != nil && status.Backup.Phase == sitebackup.PhaseSucceeded {
		claimed = append(claimed, status.Backup.ID)
	}
	for _, id := range claimed {
		if sets := f.setsAt(status.Destination); id != "" && !slices.Contains(sets, id) {
			r.Fatalf("got a status with set %s, but %q has %v", id, status.Destination, sets)
		}
	}
}

func TestCreate_StopsForAnotherDestinationOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLiveFixture(t)
		f.use("/a", peer.SiteConfig{BackupKeep: 1})
		f.Store = f.disks["/a on p"].Store
		f.put("repositories/site-1/config", "config")
		f.job = func(ctx context.Context) ([]sitebackup.VolumeResult, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		run, err := f.create(t.Context(), false)
		must(t, err)
		f.use("/a", peer.SiteConfig{BackupKeep: 2})
		synctest.Wait()
		wantEqual(t, "running after a change of backupKeep", f.tasks.running() != nil, true)
		f.use("/b", peer.SiteConfig{BackupKeep: 2})
		wantText(t, f.await(run, nil).Backup.Error, "destination was changed")
		wantText(t, f.reporter().warnings(), "the last backup failed")
		f.use("", peer.SiteConfig{})
		f.summary.refresh(t.Context())
		wantEqual(t, "warnings without a destination", len(f.reporter().warnings()), 0)
		wantEqual(t, "metrics without a destination", testutil.CollectAndCount(f.reporter()), 0)
	})
}

func TestLead_FollowsTheSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLiveFixture(t)
		var leading sync.WaitGroup
		t.Cleanup(leading.Wait)
		leading.Go(func() {
			if err := f.lead(t.Context()); err != nil {
				t.Error(err)
			}
		})
		status := func() sitebackup.Status {
			synctest.Wait()
			return f.await(sitebackup.Run{}, nil)
		}
		f.use("", peer.SiteConfig{BackupInterval: peer.Duration(time.Minute)})
		synctest.Sleep(3 * time.Minute)
		_, version, err := f.runs.state()
		must(t, err)
		wantEqual(t, "revision of the state without a destination", version.Revision, 0)

		must(t, f.disks["/a on p"].WriteSet(t.Context(), sitebackup.Set{Format: sitebackup.Format, ID: setID(1)}))
		for _, step := range []struct{ path, want string }{{"/a", setID(1)}, {"/b", ""}, {"/a", setID(1)}} {
			f.use(step.path, peer.SiteConfig{})
			wantEqual(t, "last good set at "+step.path, status().LastGoodSet, step.want)
		}
		f.program = "/missing" // The backup only has to start.
		f.use("/a", peer.SiteConfig{BackupInterval: peer.Duration(time.Minute)})
		synctest.Sleep(70 * time.Second)
		if run := status().Backup; run == nil || !run.Scheduled {
			t.Errorf("got %+v, want a scheduled backup", run)
		}
	})
}

func TestStatus_KeepsTheStateOfTheLastRelease(t *testing.T) {
	f := newLiveFixture(t)
	f.use("/a", peer.SiteConfig{})
	must(t, f.runs.Records.Write(t.Context(), map[string]any{sitebackup.StateKey: sitebackup.State{LastGoodSet: "old"}}))
	must(t, f.runs.failUnfinished(t.Context()))
	wantEqual(t, "last good set after the upgrade", f.await(sitebackup.Run{}, nil).LastGoodSet, "old")
	f.use("/b", peer.SiteConfig{})
	wantEqual(t, "last good set at another destination", f.await(sitebackup.Run{}, nil).LastGoodSet, "")
}
