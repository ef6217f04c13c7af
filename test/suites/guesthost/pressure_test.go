//go:build cluster

package guesthost

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// startBatchSize is how many pods start together. With more, the emulated runtime would exceed noded's timeout.
const startBatchSize = 6

// TestCPUWeight_GuaranteedPodShare runs a pod that requests one of two CPUs, so it must get half of all CPU time,
// however slow the CPUs are. Without weights it would get 1/51, or a quarter with three neighbours.
func TestCPUWeight_GuaranteedPodShare(t *testing.T) {
	s, neighbours := newTestNamespace(t), 50
	if testing.Short() {
		neighbours = 3
	}
	// All pods block on a FIFO, so that none slows the start of another. They then spin while a file exists, for at
	// most two minutes.
	runOnHost(t, "mkdir -p %s; cd %[1]s; mkfifo gate; : >spin", s.dir())
	script := `: </host/gate; timeout 120 sh -c ': >/host/$POD; while [ -e /host/spin ]; do i=0; while [ $i -lt 1000 ]; do i=$((i+1)); done; done'; exec sleep 3000`
	names, pods := []string{"guaranteed"}, []string{s.podManifest("guaranteed", guaranteed, "export POD=guaranteed;"+script, hostNetwork)}
	for i := range neighbours {
		name := fmt.Sprint("busy-", i)
		names, pods = append(names, name), append(pods, s.podManifest(name, bestEffort, "export POD="+name+";"+script, hostNetwork))
	}
	for i := 0; i < len(pods); i += startBatchSize {
		end := min(i+startBatchSize, len(pods))
		s.apply(pods[i:end]...)
		for _, name := range names[i:end] {
			s.waitForRunning(name)
		}
	}
	// The root cgroup's usage is counted in ticks, which a virtual machine loses, so the total is the sum of its
	// children.
	used := readInts(t, `cd %s; exec 3>gate; trap 'rm spin' EXIT
		for p in %s; do n=0; until [ -e $p ]; do sleep 1; n=$((n+1)); [ $n -lt 90 ]; done; done
		used() { sed -n 's/^usage_usec //p' %s/cpu.stat %s/kubepods-besteffort.slice/cpu.stat; awk '/^usage_usec/ {n += $2} END {printf "%%.0f\n", n}' /sys/fs/cgroup/*/cpu.stat; }
		used; sleep 10; used`, s.dir(), strings.Join(names, " "), podCgroup(s.waitForRunning("guaranteed")), podsCgroup)
	all := float64(used[5] - used[2])
	guaranteedShare, bestEffortShare := float64(used[3]-used[0])/all, float64(used[4]-used[1])/all
	t.Logf("of %.1f s of processor time the Guaranteed pod had %.1f %%, and %d BestEffort ones %.1f %%", all/1e6, 100*guaranteedShare, neighbours, 100*bestEffortShare)
	if guaranteedShare < 0.40 || guaranteedShare > 0.60 || bestEffortShare < 0.10 {
		t.Error("want 40 to 60 percent for the Guaranteed pod and at least 10 percent for the BestEffort pods")
	}
}

func TestMemoryPressure_PodIsEvicted(t *testing.T) {
	s, n := newTestNamespace(t), waitForHealthyNode(t)
	room := n.Status.Capacity.Memory().Value() - reservedMemoryBytes
	if limit := readInts(t, "cat %s/memory.max", podsCgroup)[0]; limit != room {
		t.Errorf("got memory.max %d for all pods, want %d", limit, room)
	}
	s.apply(s.podManifest("neighbour", guaranteed, allocateMemoryScript(20, "neighbour"), hostNetwork))
	neighbour := s.waitForRunning("neighbour")
	changes, err := api.CoreV1().Nodes().Watch(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=" + node, TimeoutSeconds: new(int64(2 * stepTimeout.Seconds()))})
	testbed.Must(t, err)
	defer changes.Stop()
	// Use enough memory to cross the eviction threshold, but not enough to trigger the OOM killer.
	s.apply(s.podManifest("greedy", bestEffort, allocateMemoryScript(int(room/mib)-80, "greedy"), hostNetwork))
	p := s.waitForPod("greedy", "fails", func(p *v1.Pod) bool { return p.Status.Phase == v1.PodFailed })
	disrupted := slices.ContainsFunc(p.Status.Conditions, func(c v1.PodCondition) bool { return c.Type == v1.DisruptionTarget && c.Status == v1.ConditionTrue })
	if p.Status.Reason != "Evicted" || !strings.Contains(p.Status.Message, "low on resource: memory") || !disrupted || containerStatus(p).RestartCount > 0 {
		t.Errorf("got status %v, want an eviction for memory pressure", &p.Status)
	}
	if !sawMemoryPressure(changes) {
		t.Error("the node never had the condition MemoryPressure")
	}
	waitForHealthyNode(t)
	s.wantNotRestarted(neighbour)
}

func sawMemoryPressure(changes watch.Interface) bool {
	for e := range changes.ResultChan() {
		if n, ok := e.Object.(*v1.Node); ok && slices.ContainsFunc(n.Status.Conditions, func(c v1.NodeCondition) bool {
			return c.Type == v1.NodeMemoryPressure && c.Status == v1.ConditionTrue
		}) {
			return true
		}
	}
	return false
}

// TestOOM_KillsWholeContainer checks that an OOM kill includes the container's small main process, even after systemd
// has rewritten all cgroup attributes.
func TestOOM_KillsWholeContainer(t *testing.T) {
	disableHugePages(t)
	s := newTestNamespace(t)
	runOnHost(t, "mkdir -p %s; mkfifo %[1]s/gate", s.dir())
	s.apply(s.podManifest("over", guaranteed, ": </host/gate; dd if=/dev/zero of=/dev/null bs=200M count=1; : >/host/survived; exec sleep 3000", hostNetwork, "restartPolicy: Never,"))
	runOnHost(t, "systemctl daemon-reload; timeout 200 sh -c 'until grep -q 1 %s/memory.oom.group; do sleep 1; done; : >%s/gate'", containerCgroup(s.waitForRunning("over")), s.dir())
	p := s.waitForPod("over", "ends", func(p *v1.Pod) bool { return containerStatus(p).State.Terminated != nil })
	if end := containerStatus(p).State.Terminated; end.Reason != "OOMKilled" || end.ExitCode != 137 || strings.Contains(runOnHost(t, "ls %s", s.dir()), "survived") {
		t.Errorf("got state %v and files %s, want all processes OOM-killed", end, runOnHost(t, "ls %s", s.dir()))
	}
}
