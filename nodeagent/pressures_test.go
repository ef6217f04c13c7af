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

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// working lets the agent's workers run by themselves until the test ends.
func (n *rig) working() {
	ctx := n.t.Context()
	n.spawn = func(w *worker) {
		done := make(chan struct{})
		n.t.Cleanup(func() { <-done })
		go func() {
			defer close(done)
			if w.run(ctx) {
				n.forget(w)
			}
		}()
	}
}

// outcome is a pod's phase and reason, and whether it was disrupted.
func (n *rig) outcome(p *v1.Pod) string {
	st := n.pods.get(p.UID).Status
	out := string(st.Phase) + " " + st.Reason
	if slices.ContainsFunc(st.Conditions, func(c v1.PodCondition) bool { return c.Type == v1.DisruptionTarget }) {
		out += " disrupted"
	}
	return strings.TrimSpace(out)
}

// start has pods run that are there already.
func (n *rig) start(h *host, list ...*v1.Pod) {
	n.t.Helper()
	for _, p := range list {
		h.run(p)
	}
	n.working()
	for _, p := range list {
		n.podTold(p)
		poll.Until(n.t, 30*time.Second, p.Name+" runs", func() bool { return n.outcome(p) == "Running" && n.worker(p.UID).snapshot().Prepared })
	}
}

// judgedBy gives the agent a node of 1 GiB with these thresholds, whose pods use what the host says of those that have not ended.
func (n *rig) judgedBy(h *host, hard map[string]string) {
	n.t.Helper()
	thresholds, err := node.ParseThresholds(hard)
	if err != nil {
		n.t.Fatal(err)
	}
	use := func() (sum int64, err error) {
		for _, p := range n.running("") {
			own, _ := hostCgroups{h}.WorkingSet(p.UID, "")
			sum += own
		}
		return sum, nil
	}
	n.settle = time.Millisecond
	if n.node, err = node.New(node.Config{Name: "n1", RootDir: n.cfg.RootDir, MaxPods: 10, EvictionHard: thresholds, PodsMemory: use,
		Capacity: v1.ResourceList{v1.ResourceMemory: resource.MustParse("1Gi")}}); err != nil {
		n.t.Fatal(err)
	}
}

func TestThePodThatTakesTheNodesMemoryGoesAndNoOther(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	n, greedy, modest := agentOn(t, h, dir), podOf("greedy", "-/-/-/-"), podOf("modest", "-/-/-/-")
	n.judgedBy(h, nil)
	h.memory[string(greedy.UID)], h.memory[string(modest.UID)] = 800<<20, 200<<20
	n.start(h, greedy, modest)
	for _, want := range []bool{true, false} {
		if _, went := n.relieve(t.Context(), v1.NodeMemoryPressure); went != want {
			t.Fatalf("a pod went: %v", went)
		}
	}
	poll.Until(n.t, 30*time.Second, "greedy has failed", func() bool { return n.outcome(greedy) == "Failed Evicted disrupted" })
	if msg := n.pods.get(greedy.UID).Status.Message; n.outcome(modest) != "Running" || !strings.Contains(msg, "low on resource: memory") || !strings.Contains(msg, "819200Ki") {
		t.Errorf("modest is %s; of greedy it says %s", n.outcome(modest), msg)
	}
	late := podOf("late", "-/-/-/-")
	late.Status.QOSClass = v1.PodQOSBestEffort
	n.podTold(late)
	poll.Until(n.t, 30*time.Second, "a new pod is refused", func() bool { return n.outcome(late) == "Failed Evicted" })

	// The API has not heard of it.
	next := agentOn(t, h, dir)
	next.tell(greedy)
	if got := next.outcome(greedy); got != "Failed Evicted disrupted" {
		t.Errorf("with the next noded: %s", got)
	}
}

func TestAPodIsChargedWithWhatItHasOnTheDiskThatIsShort(t *testing.T) {
	h := newHost(t)
	n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
	p.Spec.Volumes = []v1.Volume{{Name: "scratch", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}}}
	n.podTold(p)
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
		return n.uses(context.Background(), node.Shortage{Reading: node.Reading{Signal: "nodefs", Resource: name, Dir: dir}})[0].Amount
	}
	if bytes, inodes, other := use(v1.ResourceEphemeralStorage, n.cfg.RootDir), use(node.Inodes, n.cfg.RootDir), use(node.Inodes, "/proc"); bytes>>20 != 3 || inodes != 4 || other != 0 {
		t.Errorf("%d bytes and %d inodes, and %d on another file system", bytes, inodes, other)
	}
}

func TestADiskThatOthersHaveFilledCostsNoPod(t *testing.T) {
	h := newHost(t)
	n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
	n.judgedBy(h, map[string]string{"nodefs.available": "99.9999%"})
	n.start(h, p)
	if _, went := n.relieve(t.Context(), v1.NodeDiskPressure); went || !slices.Contains(n.node.Pressed(), v1.NodeDiskPressure) {
		t.Errorf("a pod went: %v; pressures: %v", went, n.node.Pressed())
	}
}

func TestAShutdownStopsPodsByPriority(t *testing.T) {
	h := newHost(t)
	n, db, storage, job := agentOn(t, h, t.TempDir()), podOf("db", "-/-/-/-"), podOf("storage", "-/-/-/-"), podOf("job", "-/-/-/-")
	db.Spec.RestartPolicy, storage.Spec.RestartPolicy, job.Spec.RestartPolicy = v1.RestartPolicyAlways, v1.RestartPolicyAlways, v1.RestartPolicyNever
	db.Spec.Priority, storage.Spec.Priority = new(int32(10)), new(int32(1000))
	db.Spec.Containers[0].Lifecycle = &v1.Lifecycle{PreStop: &v1.LifecycleHandler{Sleep: &v1.SleepAction{Seconds: 1}}}
	n.start(h, storage, db, job)
	h.took()
	n.Close(t.Context(), time.Minute)
	c := db.Spec.Containers[0].Name
	if got, want := h.took(), "job-"+c+" stopped, db-"+c+" stopped, storage-"+c+" stopped"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	poll.Until(n.t, 30*time.Second, "the job has failed, though its container ended well", func() bool { return n.outcome(job) == "Failed Terminated disrupted" })
	if got := n.outcome(db); got != "Running" {
		t.Errorf("db is %s", got)
	}
}
