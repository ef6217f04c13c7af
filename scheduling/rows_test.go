package scheduling

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/podtabletest"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// stoppedScheduler returns a scheduler whose nodes are named by numbers. The caller delivers the events of pods.
func stoppedScheduler(t testing.TB, nodes int, usesPodTable bool) *Scheduler {
	client := fake.NewSimpleClientset()
	factory := informers.NewSharedInformerFactory(client, 0)
	if usesPodTable {
		new(podtabletest.Table).Install(factory)
	}
	s, err := New(Config{Client: client, Informers: factory})
	if err != nil || s.usesPodTable != usesPodTable {
		t.Fatalf("got the error %v, want a scheduler with usesPodTable=%t", err, usesPodTable)
	}
	for i := range nodes {
		s.setNode(nil, schedtest.Node(strconv.Itoa(i), "4", "8Gi", func(n *corev1.Node) { n.Labels = map[string]string{corev1.LabelHostname: n.Name} }))
	}
	return s
}

func randomLabels(r *rand.Rand) map[string]string {
	return map[string]string{fmt.Sprint("key", r.IntN(3)): strconv.Itoa(r.IntN(2))}
}

func randomPod(r *rand.Rand, name string) *corev1.Pod {
	p := schedtest.Pod(name, strconv.Itoa(1+r.IntN(2)), "1Gi", schedtest.Labels(randomLabels(r)))
	p.Namespace, p.Spec.Priority = fmt.Sprint("ns", r.IntN(2)), new(r.Int32N(3))
	selector := &metav1.LabelSelector{MatchLabels: randomLabels(r)}
	switch r.IntN(7) {
	case 0:
		p.Spec.Containers[0].Ports = []corev1.ContainerPort{{HostPort: 80}}
	case 1:
		p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{ISCSI: &corev1.ISCSIVolumeSource{IQN: "disk"}}}}
	case 2:
		p.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{MaxSkew: 1, TopologyKey: corev1.LabelHostname, WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: selector}}
	case 3, 4:
		p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{
			{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{}, MatchLabelKeys: []string{"key0"}},
		}}}
	}
	return p
}

// placements describes where the pod fits, and which pods it would preempt on the other nodes.
func placements(s *Scheduler, pod *corev1.Pod) (lines []string) {
	p, profile := cluster.NewPod(pod), s.cfg.Profiles.Profiles[0]
	for _, n := range s.cluster.Nodes() {
		lines = append(lines, fmt.Sprint(n.Name, n.Requested, n.ForScore, s.engine.Fits(p, profile, n.Name) != nil))
	}
	for victims := range s.engine.Preemptable(p, profile, &engine.Refusal{}) {
		for i, victim := range victims.Pods {
			lines = append(lines, fmt.Sprintf("victim %d on %s: %s", i, victims.Node.Name, victim.Meta().GetName()))
		}
	}
	slices.Sort(lines)
	return lines
}

func TestPodTable_SameDecisionsAsWholePodsWithoutDecoding(t *testing.T) {
	for seed := range uint64(40) {
		var table podtabletest.Table
		r, compact, whole := rand.New(rand.NewPCG(seed, 0)), stoppedScheduler(t, 3, true), stoppedScheduler(t, 3, false)
		pods := map[string]*corev1.Pod{}
		for step := range 60 {
			name := strconv.Itoa(r.IntN(10))
			old, pod := pods[name], pods[name].DeepCopy()
			switch change := r.IntN(4); {
			case old == nil:
				old = randomPod(r, name)
				pod = old.DeepCopy()
				pod.Spec.NodeName = strconv.Itoa(r.IntN(3))
			case change == 0:
				pod.Labels = randomLabels(r)
			case change == 1:
				pod.Status.StartTime = new(metav1.Unix(1+r.Int64N(100), 0))
			case change == 2:
				pod.DeletionTimestamp = new(metav1.Unix(1, 0))
			default:
				pod.Status.Phase = corev1.PodFailed
			}
			compact.setPod(table.Row(old), table.Row(pod))
			whole.setPod(podtable.FromPod(old), podtable.FromPod(pod))
			if pods[name] = pod; ended(pod) {
				delete(pods, name)
			}
			probe := randomPod(r, "probe")
			if got, want := placements(compact, probe), placements(whole, probe); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: got %q, want %q", seed, step, got, want)
			}
		}
		if got := table.Decoded.Load(); got != 0 {
			t.Fatalf("seed %d: decoded %d bound pods, want 0", seed, got)
		}
	}
}

func TestExtenderVictims_RepeatedNullAndUnknownPodsAreIgnored(t *testing.T) {
	s, running := stoppedScheduler(t, 1, true), schedtest.Pod("running", "4", "1Gi", schedtest.On("0"))
	s.setPod(nil, new(podtabletest.Table).Row(running))
	victim := &extenderv1.MetaPod{UID: string(running.UID)}
	got := (&placer{Scheduler: s}).named(map[string]*extenderv1.MetaVictims{"0": {Pods: []*extenderv1.MetaPod{victim, nil, {UID: "unknown"}, victim}}})
	if len(got) != 1 || len(got[0].Pods) != 1 {
		t.Fatal("want exactly one node with one victim")
	}
	urgent := schedtest.Pod("urgent", "4", "1Gi")
	urgent.Spec.Priority = new(int32(1))
	if !s.engine.Suffices(cluster.NewPod(urgent), s.cfg.Profiles.Profiles[0], got[0]) {
		t.Error("the preemptor does not fit without the victim")
	}
}

func TestPendingPods_ShareMemoryInLongQueue(t *testing.T) {
	s, table := stoppedScheduler(t, 0, true), new(podtabletest.Table)
	var previous, last *corev1.Pod
	for i := range longQueue + 2 {
		pod := schedtest.Pod(fmt.Sprint("web", i), "1", "1Gi")
		pod.Spec.Containers[0].Args = []string{"serve"}
		s.setPod(nil, table.Row(pod))
		previous, last = last, s.queue.byUID[pod.UID].pod.Pod
	}
	if &previous.Spec.Containers[0].Args[0] != &last.Spec.Containers[0].Args[0] {
		t.Error("two pending replicas have their own copies of equal arguments, want one copy")
	}
}

// BenchmarkLoadBoundPods measures a new scheduler. The live bytes exclude the informer's pods or rows.
func BenchmarkLoadBoundPods(b *testing.B) {
	const pods, nodes = 50_000, 500
	liveBytes := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for name, rowOf := range map[string]func(*corev1.Pod) *podtable.Row{"whole": podtable.FromPod, "table": new(podtabletest.Table).Row} {
		b.Run(name, func(b *testing.B) {
			rows := make([]*podtable.Row, pods)
			for i := range rows {
				rows[i] = rowOf(schedtest.Pod(strconv.Itoa(i), "10m", "10Mi", schedtest.On(strconv.Itoa(i%nodes)), schedtest.Labels(map[string]string{"app": strconv.Itoa(i / 30)})))
			}
			var s *Scheduler
			before := liveBytes()
			for b.Loop() {
				s = stoppedScheduler(b, nodes, name == "table")
				s.cluster.LookAt("app")
				for _, row := range rows {
					s.setPod(nil, row)
				}
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N)/pods, "ns/pod")
			b.ReportMetric((liveBytes()-before)/float64(s.cluster.Pods()), "live-B/pod")
			runtime.KeepAlive(rows)
			runtime.KeepAlive(s)
		})
	}
}
