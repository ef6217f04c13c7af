package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

type eventKind string

const (
	claimAndPodsDeleted eventKind = "a PVC and its pods are deleted"
	leaderChanged       eventKind = "the leader changes"
	claimReplaced       eventKind = "a PVC is replaced"
	namespaceDeleted    eventKind = "the namespace is deleted"
	claimDeleted        eventKind = "a PVC is deleted"
	podDeleted          eventKind = "a pod is deleted"
	captureDisturbed    eventKind = "a pod disturbs the next capture"
	nodeDisconnected    eventKind = "the next job loses the leader after its pre hooks"
)

// event happens before a step of the backup. target selects a pod or a volume.
type event struct {
	step, target int
	kind         eventKind
}

var events = rapid.Custom(func(t *rapid.T) event {
	kinds := []eventKind{
		claimAndPodsDeleted, nodeDisconnected, leaderChanged, claimReplaced, captureDisturbed, podDeleted, claimDeleted, namespaceDeleted,
	}
	return event{
		step: rapid.IntRange(0, 8).Draw(t, "step"), target: rapid.IntRange(0, 3).Draw(t, "target"), kind: rapid.SampledFrom(kinds).Draw(t, "kind"),
	}
})

// scenario is one backup of a namespace. It is the executor of that backup.
type scenario struct {
	*fixture
	site      Site
	kube      kubernetes.Interface
	storage   *simulatedStorage
	namespace string
	leader    *coordinator
	endTerm   context.CancelFunc

	mu                   sync.Mutex
	volumes, lateVolumes []*simulatedVolume
	pods                 []*simulatedPod
	events               []event
	steps, created       int
	// repeats counts the leader changes, disconnections and disturbed captures, each of which may run the hooks again.
	repeats                                 int
	disturbs, disconnects, namespaceDeleted bool
	failures                                []error
	// listed has the UIDs of the PVCs in the sets, and saved those with data.
	listed, saved map[string]bool
}

func (s *scenario) draw(t *rapid.T) {
	nodes := rapid.SampledFrom([]string{"n1", "n2"})
	for i := range rapid.IntRange(1, 4).Draw(t, "volumes") {
		pool := rapid.SampledFrom([]string{cephapi.Shared, disks.DefaultPool, cephapi.Replicated}).Draw(t, "pool")
		s.volumes = append(s.volumes, &simulatedVolume{name: fmt.Sprint("v", i), pool: pool, node: nodes.Draw(t, "node")})
	}
	for i := range rapid.IntRange(1, 4).Draw(t, "pods") {
		p := &simulatedPod{name: fmt.Sprint("p", i), node: nodes.Draw(t, "node"), hasHooks: rapid.IntRange(0, 3).Draw(t, "hooks unless 3") < 3}
		p.phase = rapid.SampledFrom([]corev1.PodPhase{corev1.PodRunning, corev1.PodPending, corev1.PodSucceeded}).Draw(t, "phase")
		for _, v := range s.volumes {
			if (v.node == p.node || v.pool == cephapi.Shared) && rapid.IntRange(0, 3).Draw(t, "uses "+v.name+" unless 3") < 3 {
				p.volumes = append(p.volumes, v)
			}
		}
		if p.phase == corev1.PodPending && rapid.Bool().Draw(t, "unscheduled") {
			p.node = ""
		}
		s.pods = append(s.pods, p)
	}
	s.events = rapid.SliceOfN(events, 1, 4).Draw(t, "events")
}

// step lets the events of the next step happen.
func (s *scenario) step() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.events {
		if e.step == s.steps {
			s.failures = append(s.failures, s.apply(e))
		}
	}
	s.steps++
}

func (s *scenario) apply(e event) error {
	switch v := s.volumes[e.target%len(s.volumes)]; {
	case e.kind == leaderChanged:
		s.repeats++
		s.endTerm()
	case e.kind == captureDisturbed:
		s.disturbs = s.repeats < maxAttempts-1
	case e.kind == nodeDisconnected:
		s.disconnects = true
	case s.namespaceDeleted:
	case e.kind == namespaceDeleted:
		return s.deleteNamespace()
	case e.kind == podDeleted:
		return s.deletePod(s.pods[e.target%len(s.pods)])
	case v.deleted:
	case e.kind == claimDeleted:
		return s.deleteClaim(v)
	case e.kind == claimAndPodsDeleted:
		return s.deleteClaimAndPods(v)
	case e.kind == claimReplaced:
		return s.replaceClaim(v)
	}
	return nil
}

func (s *scenario) createObjects() error {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: s.namespace}}
	if _, err := s.kube.CoreV1().Namespaces().Create(s.t.Context(), namespace, metav1.CreateOptions{}); err != nil {
		return err
	}
	for _, v := range s.volumes {
		if err := s.createVolume(v); err != nil {
			return err
		}
	}
	for _, p := range s.pods {
		if err := s.createPod(p); err != nil {
			return err
		}
	}
	return nil
}

// lead runs a backup as a new leader, which has only the store and the destination of the previous one.
func (s *scenario) lead() (interrupted bool, _ error) {
	open := func(context.Context, sitebackup.Access) (session, error) {
		return session{Catalog: s.Catalog, executor: s, destination: s.settings.destination()}, nil
	}
	s.leader = &coordinator{
		settings: s.settings, stateDir: s.stateDir, log: s.log, runs: s.runs, source: steppingSite{Site: s.site, scenario: s}, open: open, pruning: s.pruning,
		summary: s.summary, holds: &Holds{runs: s.runs},
	}
	s.storage.holds.Store(s.leader.holds)
	term, endTerm := context.WithCancel(s.t.Context())
	s.endTerm = endTerm
	defer endTerm()
	defer s.leader.tasks.open(term)()
	if err := s.runs.failUnfinished(term); err != nil {
		return false, err
	}
	s.leader.sweepHolds(term)
	if _, err := s.leader.create(s.t.Context(), false); err != nil {
		return false, err
	}
	backup := s.leader.tasks.last
	<-backup.done
	if errors.Is(backup.err, errInterrupted) {
		return true, nil
	}
	return false, backup.err
}

// checkSet checks and deletes the newest set. Only a disconnection may have made it partial.
func (s *scenario) checkSet() (partial bool, _ error) {
	set, err := s.Find(s.t.Context(), sitebackup.LatestSet)
	if err != nil {
		return false, err
	}
	names := map[sitebackup.Claim]bool{}
	for _, entry := range set.Volumes {
		if names[entry.Claim] {
			return false, fmt.Errorf("the set has two volumes of the name %s", entry.Key())
		}
		names[entry.Claim], s.listed[entry.UID] = true, true
		i := slices.IndexFunc(s.volumes, func(v *simulatedVolume) bool { return v.uid == entry.UID })
		switch {
		case entry.Outcome == sitebackup.Failed && strings.Contains(entry.Reason, errDisconnected.Error()):
			partial = true
		case i >= 0:
			if err := s.checkContent(entry, s.volumes[i].handle); err != nil {
				return false, err
			}
			s.saved[entry.UID] = true
		}
	}
	return partial, s.DeleteSet(s.t.Context(), set.ID)
}

func (s *scenario) checkContent(entry sitebackup.Volume, want string) error {
	if entry.Outcome != sitebackup.Saved {
		return fmt.Errorf("got the volume %+v, want it to be saved", entry)
	}
	snapshot, err := s.Store.Get(s.t.Context(), "repositories/"+entry.Data.Repository+"/snapshots/"+entry.Data.Snapshot, 0, 0)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(snapshot)
	if err := errors.Join(err, snapshot.Close()); err != nil || string(got) != want {
		return fmt.Errorf("got the data %q (%v) for %s, want %q", got, err, entry.Key(), want)
	}
	return nil
}

func (s *scenario) checkVolumesAndHooks() error {
	for _, v := range s.volumes {
		if !s.saved[v.uid] {
			return fmt.Errorf("no set has the volume %s (%s)", v.name, v.uid)
		}
	}
	for _, p := range s.pods {
		isListed := func(v *simulatedVolume) bool { return s.listed[v.uid] }
		if p.locks != 0 || p.hookRuns > 1+s.repeats || p.hookRuns > 0 && !slices.ContainsFunc(p.volumes, isListed) {
			return fmt.Errorf("the pre hook of pod %s ran %d times, and %d post hooks are missing", p.name, p.hookRuns, p.locks)
		}
	}
	return nil
}

// deleteAll deletes what is left, and waits until every deletion is complete.
func (s *scenario) deleteAll() error {
	var errs []error
	for _, p := range s.pods {
		errs = append(errs, s.deletePod(p))
	}
	volumes := slices.Concat(s.volumes, s.lateVolumes)
	for _, v := range volumes {
		errs = append(errs, s.deleteClaim(v))
	}
	for _, v := range volumes {
		errs = append(errs, await(func() error {
			_, err := s.kube.CoreV1().PersistentVolumes().Get(s.t.Context(), v.pv, metav1.GetOptions{})
			if err == nil || !s.storage.isErased(v.handle) {
				return fmt.Errorf("the volume %s has not been deleted", v.handle)
			}
			return ignoreNotFound(err)
		}))
	}
	return errors.Join(append(errs, ignoreNotFound(s.kube.CoreV1().Namespaces().Delete(s.t.Context(), s.namespace, metav1.DeleteOptions{})))...)
}

func (s *scenario) run() error {
	if err := s.createObjects(); err != nil {
		return err
	}
	s.listed, s.saved = map[string]bool{}, map[string]bool{}
	for partial := true; partial; {
		interrupted, err := s.lead()
		if err := errors.Join(err, errors.Join(s.failures...)); err != nil {
			return err
		}
		if interrupted {
			continue
		}
		if partial, err = s.checkSet(); err != nil {
			return err
		}
	}
	if err := s.checkVolumesAndHooks(); err != nil {
		return err
	}
	holds, err := records.List[sitebackup.Hold](s.runs.Records, sitebackup.HoldsPrefix)
	if len(holds) > 0 {
		return fmt.Errorf("got the holds %v after the backup, want none", holds)
	}
	return err
}

// The API server, the controllers, the coordinator and the destination are real. The nodes and Ceph are simulated.
func TestProperty_DeletionsDuringABackupLoseNothing(t *testing.T) {
	f, storage := newFixture(t), &simulatedStorage{}
	f.program = restictest.Program(t)
	f.pruning.RLock() // Retention is left out, because restic cannot prune the simulated nodes' repositories.
	storage.holds.Store(f.holds)
	api := startAPI(t, controllers.Config{Disks: storage, Ceph: simulatedCeph{storage}, KeptForBackup: storage.keeps})
	kube, err := api.Client()
	must(t, err)
	nodes := newInventory()
	for _, name := range []string{"n1", "n2"} {
		nodes.addCephClient(name, corev1.ConditionTrue)
		_, err := kube.CoreV1().Nodes().Create(t.Context(), nodes.nodes[name], metav1.CreateOptions{})
		must(t, err)
	}
	cases := 0
	property.Check(t, 6, func(rt *rapid.T) {
		cases++
		s := &scenario{fixture: f, site: Site{Peer: &feature.Peer{API: api}}, kube: kube, storage: storage, namespace: fmt.Sprint("case-", cases)}
		s.draw(rt)
		runErr := s.run()
		_, releaseErr := f.holds.releaseAll(t.Context()) // A failed case must not affect the next.
		if err := errors.Join(runErr, releaseErr, s.deleteAll()); err != nil {
			rt.Fatal(err)
		}
	})
}
