package nodeagent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// runWorkers makes new workers run in their own goroutines until the test ends.
func (n *rig) runWorkers() {
	ctx := n.t.Context()
	n.workers.setWorkerStarter(func(w *worker) {
		done := make(chan struct{})
		n.t.Cleanup(func() { <-done })
		go func() {
			defer close(done)
			if w.run(ctx) {
				n.forget(w)
			}
		}()
	})
}

// statusSummary returns a pod's phase and reason, and whether it has the DisruptionTarget condition.
func (n *rig) statusSummary(p *v1.Pod) string {
	st := n.workers.pods.get(p.UID).Status
	out := string(st.Phase) + " " + st.Reason
	if slices.ContainsFunc(st.Conditions, func(c v1.PodCondition) bool { return c.Type == v1.DisruptionTarget }) {
		out += " disrupted"
	}
	return strings.TrimSpace(out)
}

// startPods runs pods on the fake host and waits until the agent has adopted them.
func (n *rig) startPods(h *host, list ...*v1.Pod) {
	n.t.Helper()
	for _, p := range list {
		h.run(p)
	}
	n.runWorkers()
	for _, p := range list {
		n.watch.onPodAddedOrChanged(p)
		poll.Until(n.t, 30*time.Second, p.Name+" runs", func() bool { return n.statusSummary(p) == "Running" && n.workers.get(p.UID).snapshot().Prepared })
	}
}

// setEvictionThresholds gives the agent a node with 1 GiB of memory and these hard thresholds. The node's memory usage
// is that of the active pods on the fake host.
func (n *rig) setEvictionThresholds(h *host, hard map[string]string) {
	n.t.Helper()
	thresholds, err := node.ParseThresholds(hard)
	if err != nil {
		n.t.Fatal(err)
	}
	use := func() (sum int64, err error) {
		for _, p := range n.workers.Active() {
			own, _ := hostCgroups{h}.WorkingSet(p.UID, "")
			sum += own
		}
		return sum, nil
	}
	if n.node, err = node.New(node.Config{Name: "n1", RootDir: n.cfg.RootDir, MaxPods: 10, EvictionHard: thresholds, PodsMemory: use,
		Capacity: v1.ResourceList{v1.ResourceMemory: resource.MustParse("1Gi")}}); err != nil {
		n.t.Fatal(err)
	}
	n.rewire()
	n.evictions.SettleTime = time.Millisecond
}

func TestMemoryPressure_EvictsOnlyLargestPod(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	n, greedy, modest := agentOn(t, h, dir), podOf("greedy", "-/-/-/-"), podOf("modest", "-/-/-/-")
	n.setEvictionThresholds(h, nil)
	h.memory[string(greedy.UID)], h.memory[string(modest.UID)] = 800<<20, 200<<20
	n.startPods(h, greedy, modest)
	for _, want := range []bool{true, false} {
		if _, evicted := n.evictions.Relieve(t.Context(), v1.NodeMemoryPressure); evicted != want {
			t.Fatalf("got evicted %v, want %v", evicted, want)
		}
	}
	poll.Until(n.t, 30*time.Second, "greedy has failed", func() bool { return n.statusSummary(greedy) == "Failed Evicted disrupted" })
	if msg := n.workers.pods.get(greedy.UID).Status.Message; n.statusSummary(modest) != "Running" || !strings.Contains(msg, "low on resource: memory") || !strings.Contains(msg, "819200Ki") {
		t.Errorf("got modest %s and eviction message %q, want Running and a message with the memory usage", n.statusSummary(modest), msg)
	}
	late := podOf("late", "-/-/-/-")
	late.Status.QOSClass = v1.PodQOSBestEffort
	n.watch.onPodAddedOrChanged(late)
	poll.Until(n.t, 30*time.Second, "a new pod is refused", func() bool { return n.statusSummary(late) == "Failed Evicted" })

	// noded restarts before the API server has received the eviction.
	next := agentOn(t, h, dir)
	next.tell(greedy)
	if got := next.statusSummary(greedy); got != "Failed Evicted disrupted" {
		t.Errorf("after a restart: got %s, want Failed Evicted disrupted", got)
	}
}

func TestDiskPressure_CountsOnlyAffectedFileSystem(t *testing.T) {
	h := newHost(t)
	n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
	p.Spec.Volumes = []v1.Volume{{Name: "scratch", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}}}
	n.watch.onPodAddedOrChanged(p)
	dir := filepath.Join(n.volumes.PodDir(p.UID), "volumes/scratch")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a", "b", "c"} {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, 1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	use := func(name v1.ResourceName, dir string) int64 {
		return n.evictions.PodUsage(context.Background(), node.Shortage{Reading: node.Reading{Signal: "nodefs", Resource: name, Dir: dir}})[0].Amount
	}
	if bytes, inodes, other := use(v1.ResourceEphemeralStorage, n.cfg.RootDir), use(node.Inodes, n.cfg.RootDir), use(node.Inodes, "/proc"); bytes>>20 != 3 || inodes != 4 || other != 0 {
		t.Errorf("got %d bytes, %d inodes and %d inodes on another file system, want 3 MiB, 4 and 0", bytes, inodes, other)
	}
}

func TestDiskPressure_NoEvictionForHostUsage(t *testing.T) {
	h := newHost(t)
	n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
	n.setEvictionThresholds(h, map[string]string{"nodefs.available": "99.9999%"})
	n.startPods(h, p)
	if _, evicted := n.evictions.Relieve(t.Context(), v1.NodeDiskPressure); evicted || !slices.Contains(n.node.ActivePressures(), v1.NodeDiskPressure) {
		t.Errorf("got evicted %v and conditions %v, want DiskPressure without an eviction", evicted, n.node.ActivePressures())
	}
}

func TestClose_StopsPodsByPriority(t *testing.T) {
	h := newHost(t)
	n, db, storage, job := agentOn(t, h, t.TempDir()), podOf("db", "-/-/-/-"), podOf("storage", "-/-/-/-"), podOf("job", "-/-/-/-")
	db.Spec.RestartPolicy, storage.Spec.RestartPolicy, job.Spec.RestartPolicy = v1.RestartPolicyAlways, v1.RestartPolicyAlways, v1.RestartPolicyNever
	db.Spec.Priority, storage.Spec.Priority = new(int32(10)), new(int32(1000))
	db.Spec.Containers[0].Lifecycle = &v1.Lifecycle{PreStop: &v1.LifecycleHandler{Sleep: &v1.SleepAction{Seconds: 1}}}
	n.startPods(h, storage, db, job)
	h.took()
	n.Close(t.Context(), time.Minute)
	c := db.Spec.Containers[0].Name
	if got, want := h.took(), "job-"+c+" stopped, db-"+c+" stopped, storage-"+c+" stopped"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	poll.Until(n.t, 30*time.Second, "the job has failed although its container exited with 0", func() bool { return n.statusSummary(job) == "Failed Terminated disrupted" })
	if got := n.statusSummary(db); got != "Running" {
		t.Errorf("got db %s, want Running", got)
	}
}
