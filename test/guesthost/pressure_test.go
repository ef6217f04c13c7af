package guesthost

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
)

// atATime pods start together: with more, an emulated runtime would take longer than noded waits for it.
const atATime = 6

// TestAGuaranteedPodGetsItsProcessor: it asks for one of two, so it has half of all that is used, however slow they are.
// Without weights it would have a 51st, or with three neighbours a quarter.
func TestAGuaranteedPodGetsItsProcessor(t *testing.T) {
	s, neighbours := newSpace(t), 50
	if testing.Short() {
		neighbours = 3
	}
	// All wait at a gate, so that none slows the start of another, and spin while a file is there, for two minutes at most.
	in(t, "mkdir -p %s; cd %[1]s; mkfifo gate; : >spin", s.dir())
	script := `: </host/gate; timeout 120 sh -c ': >/host/$POD; while [ -e /host/spin ]; do i=0; while [ $i -lt 1000 ]; do i=$((i+1)); done; done'; exec sleep 3000`
	names, pods := []string{"guaranteed"}, []string{s.pod("guaranteed", guaranteed, "export POD=guaranteed;"+script, hostNetwork)}
	for i := range neighbours {
		name := fmt.Sprint("busy-", i)
		names, pods = append(names, name), append(pods, s.pod(name, bestEffort, "export POD="+name+";"+script, hostNetwork))
	}
	for i := 0; i < len(pods); i += atATime {
		end := min(i+atATime, len(pods))
		s.apply(pods[i:end]...)
		for _, name := range names[i:end] {
			s.running(name)
		}
	}
	// The root's own count goes by ticks, which a virtual machine loses: all that is used is the sum of the groups below it.
	used := numbers(t, `cd %s; exec 3>gate; trap 'rm spin' EXIT
		for p in %s; do n=0; until [ -e $p ]; do sleep 1; n=$((n+1)); [ $n -lt 90 ]; done; done
		used() { sed -n 's/^usage_usec //p' %s/cpu.stat %s/kubepods-besteffort.slice/cpu.stat; awk '/^usage_usec/ {n += $2} END {printf "%%.0f\n", n}' /sys/fs/cgroup/*/cpu.stat; }
		used; sleep 10; used`, s.dir(), strings.Join(names, " "), podGroup(s.running("guaranteed")), allPods)
	all := float64(used[5] - used[2])
	its, theirs := float64(used[3]-used[0])/all, float64(used[4]-used[1])/all
	t.Logf("of %.1f s of processor time the Guaranteed pod had %.1f %%, and %d BestEffort ones %.1f %%", all/1e6, 100*its, neighbours, 100*theirs)
	if its < 0.40 || its > 0.60 || theirs < 0.10 {
		t.Error("it shall have a half, and they what the host leaves of the other")
	}
}

func TestAPodThatFillsTheMemoryIsEvicted(t *testing.T) {
	s, n := newSpace(t), well(t)
	room := n.Status.Capacity.Memory().Value() - reserved
	if limit := numbers(t, "cat %s/memory.max", allPods)[0]; limit != room {
		t.Errorf("pods may have %d bytes, and shall have %d", limit, room)
	}
	s.apply(s.pod("neighbour", guaranteed, hold(20, "neighbour"), hostNetwork))
	neighbour := s.running("neighbour")
	changes, err := api.CoreV1().Nodes().Watch(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=" + node, TimeoutSeconds: new(int64(2 * patience.Seconds()))})
	must(t, err)
	defer changes.Stop()
	// So much that less than the threshold is left, and not so much that the kernel would act first.
	s.apply(s.pod("greedy", bestEffort, hold(int(room/mib)-80, "greedy"), hostNetwork))
	p := s.until("greedy", "fails", func(p *v1.Pod) bool { return p.Status.Phase == v1.PodFailed })
	disrupted := slices.ContainsFunc(p.Status.Conditions, func(c v1.PodCondition) bool { return c.Type == v1.DisruptionTarget && c.Status == v1.ConditionTrue })
	if p.Status.Reason != "Evicted" || !strings.Contains(p.Status.Message, "low on resource: memory") || !disrupted || status(p).RestartCount > 0 {
		t.Errorf("it ended so: %v", &p.Status)
	}
	if !toldOfPressure(changes) {
		t.Error("the node never had the condition MemoryPressure")
	}
	well(t)
	s.unharmed(neighbour)
}

func toldOfPressure(changes watch.Interface) bool {
	for e := range changes.ResultChan() {
		if n, ok := e.Object.(*v1.Node); ok && slices.ContainsFunc(n.Status.Conditions, func(c v1.NodeCondition) bool {
			return c.Type == v1.NodeMemoryPressure && c.Status == v1.ConditionTrue
		}) {
			return true
		}
	}
	return false
}

// TestAContainerOverItsLimitEndsWhole, though its first process is small and would live on; also after systemd has written
// the attributes of all groups anew.
func TestAContainerOverItsLimitEndsWhole(t *testing.T) {
	s := newSpace(t)
	in(t, "mkdir -p %s; mkfifo %[1]s/gate", s.dir())
	s.apply(s.pod("over", guaranteed, ": </host/gate; dd if=/dev/zero of=/dev/null bs=200M count=1; : >/host/survived; exec sleep 3000", hostNetwork, "restartPolicy: Never,"))
	in(t, "systemctl daemon-reload; timeout 200 sh -c 'until grep -q 1 %s/memory.oom.group; do sleep 1; done; : >%s/gate'", containerGroup(s.running("over")), s.dir())
	p := s.until("over", "ends", func(p *v1.Pod) bool { return status(p).State.Terminated != nil })
	if end := status(p).State.Terminated; end.Reason != "OOMKilled" || end.ExitCode != 137 || strings.Contains(in(t, "ls %s", s.dir()), "survived") {
		t.Errorf("it ended so: %v; it left: %s", end, in(t, "ls %s", s.dir()))
	}
}
