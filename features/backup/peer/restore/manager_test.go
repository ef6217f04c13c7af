package restore

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

var dataClaim = sitebackup.Claim{Namespace: "shop", Name: "data"}

// fakeSets has dataClaim in every set. A job ends when it receives its result.
type fakeSets struct{ results chan error }

func (fakeSets) withSet(_ context.Context, id string, use func(sitebackup.SetInfo) error) error {
	saved := sitebackup.VolumeResult{Outcome: sitebackup.Saved, Data: sitebackup.Data{Snapshot: id}}
	return use(sitebackup.SetInfo{Set: sitebackup.Set{ID: id, Volumes: []sitebackup.Volume{{Claim: dataClaim, CapacityBytes: 64 << 20, VolumeResult: saved}}}})
}

func (fakeSets) dumpSnapshot(_ context.Context, _ string, w io.Writer) error {
	_, err := w.Write(make([]byte, 1<<16))
	return errors.Join(err, restic.ErrDamaged, errors.New("second line"))
}

func (s fakeSets) withFiles(ctx context.Context, query sitebackup.FileQuery, _ func(*restic.Files) error) error {
	return s.withSet(ctx, query.Set, func(set sitebackup.SetInfo) error {
		_, err := savedData(set, sitebackup.Claim{Namespace: query.Namespace, Name: query.PVC})
		return err
	})
}

func (s fakeSets) runJob(ctx context.Context, _ string, _ sitebackup.Job, _ func(sitebackup.Progress)) error {
	select {
	case err := <-s.results:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

type fixture struct {
	*Manager
	t       *testing.T
	api     *fake.Clientset
	claim   *corev1.PersistentVolumeClaim
	results chan error
	endTerm context.CancelFunc
	// volumeBytes is the size that poll reports.
	volumeBytes int64
}

// withRestore runs a test in simulated time, with a restore from the set "one" and its PVC.
func withRestore(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		local := store.New(store.Options{})
		f := &fixture{t: t, results: make(chan error), endTerm: func() {}}
		f.api = fake.NewClientset(&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local"}, Provisioner: disks.Driver})
		f.Manager = &Manager{
			peer: &feature.Peer{}, records: records.Store{Local: local, Proposer: store.NewLocal(local)}, sets: fakeSets{f.results},
			client: func() (kubernetes.Interface, error) { return f.api, nil }, log: slog.New(slog.DiscardHandler),
		}
		f.newTerm()
		started, err := f.request("one", dataClaim)
		f.must(err)
		f.claim = &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data"}}
		f.claim.Spec.StorageClassName = new("local")
		restoreclaim.SetSource(f.claim, started[0].Token, "")
		f.must(f.api.Tracker().Add(f.claim))
		test(t, f)
	})
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) newTerm() {
	f.endTerm()
	ctx, cancel := context.WithCancel(f.t.Context())
	f.endTerm = cancel
	go func() {
		if err := f.lead(ctx, func() {}); err != nil {
			f.t.Error(err)
		}
	}()
	synctest.Wait()
}

func (f *fixture) request(set string, to sitebackup.Claim) ([]sitebackup.Restore, error) {
	return f.Start(f.t.Context(), sitebackup.RestoreRequest{Set: set, Targets: []sitebackup.RestoreTarget{{From: dataClaim, To: to}}})
}

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// poll acts as the provisioner, and checks the result and the stored phase. The phase of a deleted record is empty.
func (f *fixture) poll(handle string, complete bool, phase sitebackup.Phase) {
	f.t.Helper()
	got := f.Fill(f.claim, restoreclaim.Volume{Driver: disks.Driver, Node: "a", Handle: handle, Bytes: f.volumeBytes})
	synctest.Wait()
	if r, _ := f.Find(f.claim); got != complete || r.Phase != phase {
		f.t.Fatalf("got complete=%v in phase %q, want %v in %q", got, r.Phase, complete, phase)
	}
}

// endJob reports whether a job was running.
func (f *fixture) endJob(err error) bool {
	defer synctest.Wait()
	select {
	case f.results <- err:
		return true
	default:
		return false
	}
}

func TestFill_CompletesOnlyTheVolumeOfASuccessfulJob(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		f.poll("v1", false, sitebackup.PhaseRunning)
		f.endJob(nil)
		f.poll("v1", true, sitebackup.PhaseSucceeded)
		f.poll("v2", false, sitebackup.PhaseRunning)
		f.endJob(nil)
		f.newTerm()
		f.poll("v2", false, sitebackup.PhaseRunning)
		f.endJob(nil)
		f.claim.Spec.VolumeName, f.claim.Status.Phase = "pv", corev1.ClaimBound
		_, err := f.api.CoreV1().PersistentVolumeClaims("shop").Update(t.Context(), f.claim, metav1.UpdateOptions{})
		f.must(err)
		advance(2 * cleanupInterval)
		f.poll("v2", false, "")
		if _, err := f.request("one", dataClaim); err == nil || !strings.Contains(err.Error(), "never overwrites") {
			t.Errorf("got %v, want a refusal of the bound PVC", err)
		}
	})
}

func TestFind_RequiresNamespaceNameAndToken(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		for field, edit := range map[string]func(*corev1.PersistentVolumeClaim){
			"namespace":   func(c *corev1.PersistentVolumeClaim) { c.Namespace = "other" },
			"name":        func(c *corev1.PersistentVolumeClaim) { c.Name = "other" },
			"token":       func(c *corev1.PersistentVolumeClaim) { c.Spec.DataSourceRef.Name = "other" },
			"volume mode": func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeMode = new(corev1.PersistentVolumeBlock) },
		} {
			claim := f.claim.DeepCopy()
			edit(claim)
			f.Fill(claim, restoreclaim.Volume{Driver: disks.Driver, Node: "a", Handle: "v"})
			synctest.Wait()
			if _, err := f.Find(claim); err == nil || f.endJob(nil) {
				t.Errorf("a PVC with another %s was accepted", field)
			}
		}
	})
}

func TestFill_RetriesUnlessTheDataIsDamaged(t *testing.T) {
	for failure, attempts := range map[error]int{errors.New("unreachable"): maxAttempts, restic.ErrDamaged: 1} {
		withRestore(t, func(t *testing.T, f *fixture) {
			for attempt := 1; attempt <= attempts; attempt++ {
				f.poll("v", false, sitebackup.PhaseRunning)
				if f.endJob(failure); attempt < attempts {
					f.poll("v", false, sitebackup.PhaseWaiting)
				}
				advance(maxRetryDelay)
			}
			f.poll("v", false, sitebackup.PhaseFailed)
			if got := f.warnings(); len(got) != 1 || !strings.Contains(got[0].Message, failure.Error()) {
				t.Errorf("got %v, want a warning with %q", got, failure)
			}
		})
	}
}

func TestFill_EnlargesAVolumeThatWasTooSmall(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		tooSmall := &sitebackup.TooSmallError{Err: restic.ErrNoSpace, AtMost: sitebackup.Footprint{FSType: "xfs", Bytes: 1 << 50}}
		f.volumeBytes = 64 << 20
		for range maxAttempts {
			f.poll("v", false, sitebackup.PhaseRunning)
			f.endJob(tooSmall)
			r, err := f.Find(f.claim)
			f.must(err)
			if got := r.VolumeBytes("xfs"); got != 2*f.volumeBytes || !strings.Contains(r.Error, "--pvc data --to data --size") {
				t.Fatalf("got %d bytes and %q after %d bytes, want twice the size and the command", got, r.Error, f.volumeBytes)
			}
			f.volumeBytes *= 2
			advance(maxRetryDelay)
		}
		f.poll("v", false, sitebackup.PhaseFailed)
		if again, err := f.request("one", dataClaim); err != nil || again[0].SizeBytes != f.volumeBytes {
			t.Errorf("got %+v, %v, want the repeated restore to keep the size", again, err)
		}
	})
}

func TestFill_StopsIfALargerVolumeCannotHelp(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		f.volumeBytes = 64 << 20
		f.poll("v", false, sitebackup.PhaseRunning)
		f.endJob(&sitebackup.TooSmallError{Err: restic.ErrNoSpace, AtMost: sitebackup.Footprint{FSType: "ext4", Bytes: 1 << 20, Inodes: 2}})
		f.poll("v", false, sitebackup.PhaseFailed)
	})
}

func TestStart_SizeReplacesThatOfARunningRestore(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		request := func(size int64) error {
			target := sitebackup.RestoreTarget{From: dataClaim, To: dataClaim, SizeBytes: size}
			_, err := f.Start(t.Context(), sitebackup.RestoreRequest{Set: "one", Targets: []sitebackup.RestoreTarget{target}})
			return err
		}
		f.poll("v", false, sitebackup.PhaseRunning)
		if err := request(1 << 20); err == nil || !strings.Contains(err.Error(), "64Mi") {
			t.Errorf("got %v, want a refusal that names the old size", err)
		}
		f.must(request(1 << 30))
		if r, err := f.Find(f.claim); err != nil || r.VolumeBytes("ext4") != 1<<30 || f.endJob(nil) {
			t.Errorf("got %+v, %v, want the new size and no job for the old one", r, err)
		}
	})
}

func TestFill_CountsAttemptsOnCephAcrossNodes(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		for attempt := range maxAttempts {
			f.Fill(f.claim, restoreclaim.Volume{Driver: cephapi.Driver, Node: strconv.Itoa(attempt), Handle: "v"})
			synctest.Wait()
			f.endJob(errors.New("no kernel module"))
			advance(maxRetryDelay)
		}
		f.poll("v", false, sitebackup.PhaseFailed)
	})
}

func TestCancel_LastsUntilTheSameRestoreIsRepeated(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		f.poll("v", false, sitebackup.PhaseRunning)
		if cancelled, err := f.cancel(t.Context()); err != nil || len(cancelled) != 1 || f.endJob(nil) {
			t.Fatalf("got %v, %v, want one PVC whose job has ended", cancelled, err)
		}
		f.newTerm()
		if _, err := f.request("two", dataClaim); err == nil {
			t.Error("another set was accepted for a partly filled PVC")
		}
		f.poll("v", false, sitebackup.PhaseCancelled)
		_, err := f.request("one", dataClaim)
		f.must(err)
		f.poll("v", false, sitebackup.PhaseRunning)
	})
}

func TestCleanup_DeletesRecordsWithoutAPVC(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		_, err := f.request("one", sitebackup.Claim{Namespace: "shop", Name: "not-created"})
		f.must(err)
		f.poll("v", false, sitebackup.PhaseRunning)
		f.must(f.api.CoreV1().PersistentVolumeClaims("shop").Delete(t.Context(), "data", metav1.DeleteOptions{}))
		advance(2 * cleanupInterval)
		if all, _ := f.List(); len(all) != 1 || all[0].Name != "not-created" || f.endJob(nil) {
			t.Fatalf("got %v, want no job, and only the record whose PVC may still be created", all)
		}
		advance(creationTimeout)
		if all, _ := f.List(); len(all) != 0 {
			t.Errorf("got %v, want no record", all)
		}
	})
}

func TestWarnings_ReportMissingStorageClass(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		f.must(f.api.StorageV1().StorageClasses().Delete(t.Context(), "local", metav1.DeleteOptions{}))
		advance(2 * cleanupInterval)
		if got := f.warnings(); len(got) != 1 || !strings.Contains(got[0].Message, "--storage-class") {
			t.Errorf("got %v, want a warning about the StorageClass", got)
		}
	})
}

func TestServeSnapshot_ReportsALateError(t *testing.T) {
	// The follower has no sets of its own, because it must not read what the leader may be pruning.
	leads := func(time.Duration) (hostapi.Target, string) { return nil, "" }
	leader := httptest.NewServer(http.HandlerFunc((&Manager{sets: fakeSets{}, otherLeader: leads}).serveSnapshot))
	defer leader.Close()
	follows := func(time.Duration) (hostapi.Target, string) {
		return hostapi.Endpoint{Client: leader.Client(), URL: leader.URL}, "leader"
	}
	server := httptest.NewServer(http.HandlerFunc((&Manager{otherLeader: follows}).serveSnapshot))
	defer server.Close()
	response, err := hostapi.Open(t.Context(), hostapi.Endpoint{Client: server.Client(), URL: server.URL}, sitebackup.SnapshotRoute, sitebackup.SetQuery{Set: "one"})
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	if got := response.Trailer.Get(sitebackup.ErrorTrailer); err != nil || !strings.Contains(got, "damaged") {
		t.Errorf("got trailer %q and %v, want the damage in the trailer", got, err)
	}
}

func TestServeFile_NamesAnUnknownPVC(t *testing.T) {
	leads := func(time.Duration) (hostapi.Target, string) { return nil, "" }
	server := httptest.NewServer(http.HandlerFunc((&Manager{sets: fakeSets{}, otherLeader: leads}).serveFile))
	defer server.Close()
	query := sitebackup.FileQuery{Set: "one", Namespace: "shop", PVC: "other"}
	err := sitebackup.CopyStream(t.Context(), hostapi.Endpoint{Client: server.Client(), URL: server.URL}, sitebackup.FileRoute, query, io.Discard)
	if want := "set one has no PVC shop/other"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// rawSets has dataClaim as a raw block volume without a sector size, and records the sector size of each job.
type rawSets struct {
	fakeSets
	sectorBytes *int
}

func (s rawSets) withSet(ctx context.Context, id string, use func(sitebackup.SetInfo) error) error {
	return s.fakeSets.withSet(ctx, id, func(set sitebackup.SetInfo) error {
		set.Volumes[0].Block = true
		return use(set)
	})
}

func (s rawSets) runJob(ctx context.Context, node string, job sitebackup.Job, progress func(sitebackup.Progress)) error {
	*s.sectorBytes = job.Restore.Data.SectorBytes
	return s.fakeSets.runJob(ctx, node, job, progress)
}

func TestStart_SectorSizeReachesTheJobOfAPendingPVC(t *testing.T) {
	withRestore(t, func(t *testing.T, f *fixture) {
		request := func(sectorBytes int) error {
			target := sitebackup.RestoreTarget{From: dataClaim, To: dataClaim, SectorBytes: sectorBytes}
			_, err := f.Start(t.Context(), sitebackup.RestoreRequest{Set: "one", Targets: []sitebackup.RestoreTarget{target}})
			return err
		}
		if err := request(4096); err == nil || !strings.Contains(err.Error(), "not a raw block volume") {
			t.Errorf("got %v, want a refusal for a file system", err)
		}
		var got int
		synctest.Wait()
		f.sets = rawSets{fakeSets: fakeSets{f.results}, sectorBytes: &got}
		f.claim.Spec.VolumeMode = new(corev1.PersistentVolumeBlock)
		_, err := f.api.CoreV1().PersistentVolumeClaims(f.claim.Namespace).Update(t.Context(), f.claim, metav1.UpdateOptions{})
		f.must(err)
		if err := request(1000); err == nil || !strings.Contains(err.Error(), "512 or 4096") {
			t.Errorf("got %v, want a refusal that names the sizes", err)
		}
		f.must(request(4096))
		f.poll("v", false, sitebackup.PhaseRunning)
		if got != 4096 {
			t.Errorf("got a job with sectors of %d bytes, want 4096", got)
		}
	})
}
