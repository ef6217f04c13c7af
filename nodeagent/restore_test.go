package nodeagent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

func TestWatch_OldPodIsStoppedWhenNameIsReused(t *testing.T) {
	n := agentOn(t, newHost(t), t.TempDir())
	newer, restored := podOf("db", "-/-/-/-"), podOf("db", "-/-/-/-")
	newer.UID, restored.UID = "newer", "restored"
	client, events := fake.NewClientset(newer), watch.NewRaceFreeFake()
	var once sync.Once
	client.PrependWatchReactor("pods", func(ktesting.Action) (first bool, _ watch.Interface, _ error) {
		once.Do(func() { first = true })
		return first, events, nil
	})
	n.cfg.Client = client
	n.rewire()
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer wg.Wait()
	defer cancel()
	poll.Until(t, 30*time.Second, "the pods are listed", n.watch.start(ctx, &wg))

	if err := client.Tracker().Update(v1.SchemeGroupVersion.WithResource("pods"), restored, "ns"); err != nil {
		t.Fatal(err)
	}
	events.Error(&apierrors.NewResourceExpired("restored").ErrStatus)
	poll.Until(t, 30*time.Second, "the restored pod has a worker", func() bool { return n.workers.get(restored.UID) != nil && n.workers.pods.get(restored.UID) != nil })
	if !n.workers.get(newer.UID).isGone() {
		t.Error("the replaced pod is not being stopped")
	}
	for range 20 { // The pods are in a map.
		if got, _ := n.Pods().PodByName("ns", "db"); got.UID != restored.UID {
			t.Fatalf("logs and exec go to pod %s, want %s", got.UID, restored.UID)
		}
	}
}

// addPVCVolume gives a pod a volume of PVC data, and creates that PVC and its PV.
func (n *rig) addPVCVolume(p *v1.Pod, mode v1.PersistentVolumeAccessMode) {
	n.t.Helper()
	p.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
	p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "v", MountPath: "/v"}}
	host := n.t.TempDir()
	n.t.Cleanup(func() { // The volume is a bind mount.
		if err := n.volumes.Release(context.Background(), p.UID); err != nil {
			n.t.Error(err)
		}
	})
	modes := []v1.PersistentVolumeAccessMode{mode}
	for _, o := range []runtime.Object{
		&v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "data", UID: "data"},
			Spec: v1.PersistentVolumeClaimSpec{VolumeName: "pv", AccessModes: modes}, Status: v1.PersistentVolumeClaimStatus{Phase: v1.ClaimBound}},
		&v1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}, Spec: v1.PersistentVolumeSpec{AccessModes: modes, ClaimRef: &v1.ObjectReference{UID: "data"},
			PersistentVolumeSource: v1.PersistentVolumeSource{HostPath: &v1.HostPathVolumeSource{Path: host}}}},
	} {
		if err := n.cfg.Client.(*fake.Clientset).Tracker().Add(o); err != nil && !apierrors.IsAlreadyExists(err) {
			n.t.Fatal(err)
		}
	}
}

func TestWorker_WaitsForConflictingPredecessor(t *testing.T) {
	const removed, unknown, terminating, running = "removed", "unknown", "terminating", "running"
	for _, c := range []struct {
		shares, state string
		waits         bool
	}{
		{"name", removed, true},
		{"name", unknown, true},
		{"ReadWriteOnce", removed, true},
		{"ReadWriteOnce", unknown, true},
		{"ReadWriteOnce", terminating, true},
		{"ReadWriteOnce", running, false},
		{"ReadWriteMany", removed, true},
		{"ReadWriteMany", terminating, false},
		{"port", removed, true},
		{"nothing", removed, false},
		{"nothing", unknown, false},
	} {
		t.Run(c.shares+" of a pod that is "+c.state, func(t *testing.T) {
			h, dir := newHost(t), t.TempDir()
			n := agentOn(t, h, dir)
			old, next := podOf("old", "-/-/-/-"), podOf("next", "-/-/-/-")
			next.Status.StartTime = new(metav1.Now()) // as in a snapshot
			for _, p := range []*v1.Pod{old, next} {
				switch c.shares {
				case "name":
					p.Name = "db"
				case "port":
					p.Spec.Containers[0].Ports = []v1.ContainerPort{{HostPort: 80, ContainerPort: 80}}
				case "ReadWriteOnce", "ReadWriteMany":
					n.addPVCVolume(p, v1.PersistentVolumeAccessMode(c.shares))
				}
			}
			h.run(old)
			n.tell(old)
			switch c.state {
			case removed:
				n.workers.remove(old)
			case terminating:
				old = old.DeepCopy()
				old.DeletionTimestamp = new(metav1.Now())
				n.watch.onPodAddedOrChanged(old)
			case unknown:
				n = agentOn(t, h, dir) // noded has restarted, and the API does not list the pod.
			}
			// Preparing a pod begins with its cgroup.
			began := func() bool { n.goOn(next); return h.calls("pod next") > 0 }
			n.watch.onPodAddedOrChanged(next)
			if got := began(); got == c.waits {
				t.Fatalf("the pod began beside the other one: got %v, want %v", got, !c.waits)
			}
			if !c.waits {
				return
			}
			if c.state == unknown {
				n.loop.lister.look(t.Context())
			}
			w := n.workers.get(old.UID)
			for range 2 {
				_, _, _ = w.advance(t.Context()) // The mock runtime cannot remove containers.
				w.wg.Wait()
			}
			if !began() {
				t.Error("the pod still waits although the other one has stopped")
			}
		})
	}
}

func TestWorker_RestoredPodDoesNotRunAgain(t *testing.T) {
	for _, c := range []struct {
		name       string
		inSnapshot v1.PodPhase
		deleted    bool // while it ran
		reset      bool // the node has lost its state
		unsaved    bool // the first write of the outcome fails
		want       v1.PodPhase
		exit       int32
	}{
		{name: "running in the snapshot", inSnapshot: v1.PodRunning, want: v1.PodSucceeded},
		{name: "pending in the snapshot", inSnapshot: v1.PodPending, want: v1.PodSucceeded},
		{name: "first write failed", inSnapshot: v1.PodPending, unsaved: true, want: v1.PodSucceeded},
		{name: "deleted while it ran", inSnapshot: v1.PodPending, deleted: true, want: v1.PodFailed},
		{name: "node was reset", inSnapshot: v1.PodRunning, reset: true, want: v1.PodFailed, exit: 137},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, dir, pending := newHost(t), t.TempDir(), podOf("job", "-/-/-/-")
			pending.Spec.RestartPolicy, pending.Status.Phase = v1.RestartPolicyNever, v1.PodPending
			h.run(pending)
			n := agentOn(t, h, dir)
			snapshot := n.tell(pending)
			if c.inSnapshot == v1.PodPending {
				snapshot = pending
			}
			if c.deleted {
				n.workers.remove(pending)
			}
			h.containers["job-a"].State = runtimeapi.ContainerState_CONTAINER_EXITED
			advance := func() { _, _, _ = n.workers.get(pending.UID).advance(t.Context()) } // The mock runtime cannot remove containers.
			if c.unsaved {
				obstacle := filepath.Join(dir, OutcomesDir)
				if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
					t.Fatal(err)
				}
				advance()
				if err := os.Remove(obstacle); err != nil {
					t.Fatal(err)
				}
			}
			advance()

			if c.reset {
				dir = t.TempDir()
			}
			h = newHost(t)
			n = agentOn(t, h, dir)
			client := fake.NewClientset(snapshot)
			n.status = status.NewManager(client, n.cfg.Logger, nil)
			n.rewire()
			n.tell(snapshot)
			if err := n.status.Flush(t.Context(), snapshot.UID); err != nil {
				t.Fatal(err)
			}
			got, err := client.CoreV1().Pods("ns").Get(t.Context(), "job", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if calls := h.took(); strings.Contains(calls, "pod job") {
				t.Errorf("the pod was prepared for another run: %s", calls)
			}
			if end := got.Status.ContainerStatuses[0].State.Terminated; got.Status.Phase != c.want || end == nil || end.ExitCode != c.exit {
				t.Errorf("got phase %s and %v, want %s and exit code %d", got.Status.Phase, end, c.want, c.exit)
			}
		})
	}
}

func TestOutcomeOf_InterruptedPodThatMayRestartIsNotRecorded(t *testing.T) {
	for _, policy := range []v1.RestartPolicy{v1.RestartPolicyAlways, v1.RestartPolicyOnFailure} {
		p := podOf("p", "-/-/-/-")
		p.Spec.RestartPolicy = policy
		in := pods.Input{Pod: p, Gone: true, Stop: &pods.Stop{}, Observed: pods.Observed{Containers: []pods.Container{{Name: "a", State: pods.Exited}}}}
		if got := outcomeOf(in, time.Now()); got != nil {
			t.Errorf("%s: got %+v, want no record", policy, got)
		}
	}
}

func TestOutcomeStore_OldestRecordsArePruned(t *testing.T) {
	s := &outcomeStore{dir: t.TempDir(), maxRecords: 2}
	for i := range 4 {
		uid := types.UID(fmt.Sprint(i))
		if err := s.save(uid, &podOutcome{Format: outcomeFormatVersion}); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(s.path(uid), time.Time{}, time.Unix(int64(1000+i), 0)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.pruneOldestRecords(); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{false, false, true, true} {
		if got := s.load(types.UID(fmt.Sprint(i))) != nil; got != want {
			t.Errorf("record %d kept: got %v, want %v", i, got, want)
		}
	}
}

// A restore raises the cluster's revision, but every object keeps the older resource version that it had.
func TestOnPodUpdate_StatusIsSentAgainAfterARestore(t *testing.T) {
	h, p := newHost(t), podOf("job", "-/-/-/-")
	p.Spec.RestartPolicy = v1.RestartPolicyNever
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	snapshot := n.tell(p)
	snapshot.ResourceVersion = "100"
	client := fake.NewClientset(snapshot)
	n.status = status.NewManager(client, n.cfg.Logger, nil)
	n.watch.status, n.workers.deps.status.statusManager = n.status, n.status
	report := func() *v1.Pod {
		t.Helper()
		n.goOn(p)
		if err := n.status.Flush(t.Context(), p.UID); err != nil {
			t.Fatal(err)
		}
		got, err := client.CoreV1().Pods("ns").Get(t.Context(), "job", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	n.watch.onPodUpdate(p, snapshot)
	h.containers["job-a"].State = runtimeapi.ContainerState_CONTAINER_EXITED
	finished := report()
	finished.ResourceVersion = "150"
	n.watch.onPodUpdate(snapshot, finished)
	report()

	if err := client.Tracker().Update(v1.SchemeGroupVersion.WithResource("pods"), snapshot, "ns"); err != nil {
		t.Fatal(err)
	}
	n.watch.onPodUpdate(finished, snapshot)
	if got := report().Status.Phase; got != v1.PodSucceeded {
		t.Errorf("the API has the phase %s, want Succeeded", got)
	}
}

func TestOnPodUpdate_RestoreUndoesADeletion(t *testing.T) {
	n, snapshot := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	snapshot.ResourceVersion = "100"
	terminating := snapshot.DeepCopy()
	terminating.ResourceVersion, terminating.DeletionTimestamp = "150", new(metav1.Now())
	n.watch.onPodAddedOrChanged(terminating)
	stopping := n.workers.get(snapshot.UID)
	n.watch.onPodUpdate(terminating, snapshot)
	if _, finished, err := stopping.advance(t.Context()); !finished || err != nil {
		t.Fatalf("the stop that had begun: finished %v, error %v; want it to finish", finished, err)
	}
	n.forget(stopping)
	if w := n.workers.get(snapshot.UID); w == nil || w.snapshot().Stop != nil {
		t.Error("the restored pod is not started again")
	}
}

func TestOrphan_PreStopHookRuns(t *testing.T) {
	h, dir, p := newHost(t), t.TempDir(), podOf("p", "-/-/-/-")
	p.Spec.Containers[0].Lifecycle = &v1.Lifecycle{PreStop: &v1.LifecycleHandler{Exec: &v1.ExecAction{Command: []string{"checkpoint"}}}}
	h.run(p)
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	n.tell(p)

	n = agentOn(t, h, dir) // noded has restarted, and the API does not list the pod.
	n.loop.lister.look(t.Context())
	ctx, cancel := context.WithCancel(t.Context())
	w := n.workers.get(p.UID)
	defer w.wg.Wait()
	defer cancel()
	if _, _, err := w.advance(ctx); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, 30*time.Second, "the container is stopped or its hook runs", func() bool { return h.calls("exec")+h.calls("p-a stopped") > 0 })
	if h.calls("exec") == 0 {
		t.Error("the container was stopped without its preStop hook")
	}
}

func TestOfflineStart_SkipsPodsWithDuplicateName(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	for _, uid := range []types.UID{"newer", "restored"} {
		p := podOf("db", "-/-/-/-")
		p.UID = uid
		n.watch.onPodAddedOrChanged(p)
		n.workers.get(uid).updateCheckpoint(n.workers.get(uid).snapshot())
	}
	n = agentOn(t, h, dir) // The power failed before the newer one was forgotten.
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	n.watch.sources.initialPodListReceived.Store(false)
	last := n.offline.checkpoints.LoadAll()
	n.offline.startCheckpointedPods(t.Context(), last)
	if got := n.OfflinePodCount(); len(last) != 2 || got != 0 {
		t.Errorf("%d of %d remembered pods run, want 0 of 2", got, len(last))
	}
}

func TestOnPodUpdate_RestoreUndoesAWriteThatTheWatchMissed(t *testing.T) {
	for name, c := range map[string]struct{ stored, revision, want string }{
		"restore":           {"120", "1000", "120"},
		"watch is behind":   {"120", "120", "150"},
		"handler is behind": {"150", "150", "150"},
	} {
		n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
		at := func(version string) *v1.Pod {
			pod := p.DeepCopy()
			pod.ResourceVersion = version
			return pod
		}
		informer := cache.NewSharedIndexInformer(&cache.ListWatch{}, &v1.Pod{}, 0, cache.Indexers{})
		if err := informer.GetStore().Replace([]any{at(c.stored)}, c.revision); err != nil {
			t.Fatal(err)
		}
		n.watch.informer.Store(&informer)
		n.watch.onPodAddedOrChanged(at("100"))
		n.workers.onStatusResponse(at("150"))
		n.watch.onPodUpdate(at("100"), at("120"))
		if got := n.workers.pods.get(p.UID).ResourceVersion; got != c.want {
			t.Errorf("%s: got version %s, want %s", name, got, c.want)
		}
	}
}
