package engine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	. "github.com/tripod-cluster/tripod/scheduling/schedtest"
)

func label(k, v string) func(*corev1.Node) { return func(n *corev1.Node) { n.Labels[k] = v } }

func taint(k string, e corev1.TaintEffect) func(*corev1.Node) {
	return func(n *corev1.Node) { n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: k, Effect: e}) }
}

func hostPort(port int32, ip string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Containers[0].Ports = append(p.Spec.Containers[0].Ports, corev1.ContainerPort{HostPort: port, HostIP: ip, ContainerPort: port})
	}
}

func antiAffine(app string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}}}}}
	}
}

func affine(app string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelTopologyZone, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}}}}}
	}
}

func spread(skew int32, key, app string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{MaxSkew: skew, TopologyKey: key, WhenUnsatisfiable: corev1.DoNotSchedule,
			LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}}}
	}
}

func daemonOn(node string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}}}}}}
	}
}

// TestDecide: which nodes a pod may go to, or why there is none.
func TestDecide(t *testing.T) {
	app := func(a string) func(*corev1.Pod) { return Labels(map[string]string{"app": a}) }
	for _, c := range []struct {
		name  string
		nodes []*corev1.Node
		pods  []*corev1.Pod
		pod   *corev1.Pod
		claim *corev1.PersistentVolumeClaim
		pv    *corev1.PersistentVolume
		want  string // nodes it may go to, or the refusal
	}{
		{name: "no nodes", pod: Pod("p", "1", "1Gi"), want: "no nodes available to schedule pods"},
		{name: "no room for cpu or memory", nodes: []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "4", "1Gi"), Node("c", "1", "4Gi")}, pod: Pod("p", "2", "2Gi"),
			want: "0/3 nodes are available: 2 Insufficient cpu, 2 Insufficient memory."},
		{name: "room taken by others", nodes: []*corev1.Node{Node("a", "2", "4Gi"), Node("b", "2", "4Gi")}, pods: []*corev1.Pod{Pod("x", "1500m", "", On("a"))},
			pod: Pod("p", "1", ""), want: "b"},
		{name: "exactly enough", nodes: []*corev1.Node{Node("a", "2", "4Gi")}, pods: []*corev1.Pod{Pod("x", "1500m", "", On("a"))}, pod: Pod("p", "500m", "4Gi"), want: "a"},
		{name: "ended init containers count at their maximum", nodes: []*corev1.Node{Node("a", "2", "4Gi")}, pod: Pod("p", "500m", "", func(p *corev1.Pod) {
			p.Spec.InitContainers = Pod("i", "3", "").Spec.Containers
		}), want: "0/1 nodes are available: 1 Insufficient cpu."},
		{name: "too many pods", nodes: []*corev1.Node{Node("a", "2", "4Gi", func(n *corev1.Node) { n.Status.Allocatable["pods"] = n.Status.Allocatable["cpu"] })},
			pods: []*corev1.Pod{Pod("x", "", "", On("a")), Pod("y", "", "", On("a"))}, pod: Pod("p", "", ""), want: "0/1 nodes are available: 1 Too many pods."},
		{name: "unknown device", nodes: []*corev1.Node{Node("a", "2", "4Gi")}, pod: Pod("p", "", "", func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Requests["example.com/gpu"] = *Node("", "1", "").Status.Allocatable.Cpu()
		}), want: "0/1 nodes are available: 1 Insufficient example.com/gpu."},
		{name: "node selector", nodes: []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi", label("disk", "ssd"))},
			pod: Pod("p", "", "", func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"disk": "ssd"} }), want: "b"},
		{name: "a daemon's node", nodes: []*corev1.Node{Node("a", "4", "1Gi"), Node("b", "1", "1Gi")}, pod: Pod("p", "1", "", daemonOn("b")), want: "b"},
		{name: "a daemon's node is full", nodes: []*corev1.Node{Node("a", "4", "1Gi"), Node("b", "1", "1Gi")}, pod: Pod("p", "2", "", daemonOn("b")),
			want: "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) didn't match Pod's node affinity/selector."},
		{name: "taints", nodes: []*corev1.Node{Node("a", "1", "1Gi", taint("x", corev1.TaintEffectNoSchedule)), Node("b", "1", "1Gi", taint("x", corev1.TaintEffectNoExecute)), Node("c", "1", "1Gi", taint("x", corev1.TaintEffectPreferNoSchedule))},
			pod: Pod("p", "", ""), want: "c"},
		{name: "taints tolerated", nodes: []*corev1.Node{Node("a", "1", "1Gi", taint("x", corev1.TaintEffectNoSchedule)), Node("b", "1", "1Gi", taint("y", corev1.TaintEffectNoSchedule))},
			pod: Pod("p", "", "", func(p *corev1.Pod) {
				p.Spec.Tolerations = []corev1.Toleration{{Key: "x", Operator: corev1.TolerationOpExists}}
			}), want: "a"},
		{name: "cordoned", nodes: []*corev1.Node{Node("a", "1", "1Gi", func(n *corev1.Node) { n.Spec.Unschedulable = true }), Node("b", "4", "1Gi")},
			pod: Pod("p", "8", ""), want: "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) were unschedulable."},
		{name: "host port taken", nodes: []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), hostPort(80, ""))},
			pod: Pod("p", "", "", hostPort(80, "127.0.0.1")), want: "b"},
		{name: "host port on another address", nodes: []*corev1.Node{Node("a", "1", "1Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), hostPort(80, "192.0.2.1"))},
			pod: Pod("p", "", "", hostPort(80, "127.0.0.1")), want: "a"},
		{name: "host port on all IPv6 addresses and on an IPv4 address", nodes: []*corev1.Node{Node("a", "1", "1Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), hostPort(80, "::"))},
			pod: Pod("p", "", "", hostPort(80, "192.0.2.1")), want: "a"},
		{name: "host port on all IPv6 addresses and on one of them", nodes: []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), hostPort(80, "::"))},
			pod: Pod("p", "", "", hostPort(80, "2001:db8::1")), want: "b"},
		{name: "dual-stack socket in the host network", nodes: []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), hostPort(80, "192.0.2.1"))},
			pod: Pod("p", "", "", hostPort(80, "::"), func(p *corev1.Pod) { p.Spec.HostNetwork = true }), want: "b"},
		{name: "anti-affinity of its own", nodes: []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), app("w"))},
			pod: Pod("p", "", "", antiAffine("w")), want: "b"},
		{name: "anti-affinity of another", nodes: []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), antiAffine("w"))},
			pod: Pod("p", "", "", app("w")), want: "b"},
		{name: "affinity", nodes: []*corev1.Node{Node("a", "1", "1Gi", label(corev1.LabelTopologyZone, "1")), Node("b", "1", "1Gi", label(corev1.LabelTopologyZone, "1")), Node("c", "1", "1Gi", label(corev1.LabelTopologyZone, "2"))},
			pods: []*corev1.Pod{Pod("x", "", "", On("a"), app("db"))}, pod: Pod("p", "", "", affine("db")), want: "a b"},
		{name: "affinity to nobody", nodes: []*corev1.Node{Node("a", "1", "1Gi", label(corev1.LabelTopologyZone, "1"))},
			pod: Pod("p", "", "", affine("db")), want: "0/1 nodes are available: 1 node(s) didn't match pod affinity rules."},
		{name: "affinity to itself, the first", nodes: []*corev1.Node{Node("a", "1", "1Gi", label(corev1.LabelTopologyZone, "1")), Node("b", "1", "1Gi")},
			pod: Pod("p", "", "", app("db"), affine("db")), want: "a"},
		{name: "spread", nodes: []*corev1.Node{Node("a", "9", "9Gi"), Node("b", "9", "9Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), app("w"))},
			pod: Pod("p", "", "", app("w"), spread(1, corev1.LabelHostname, "w")), want: "b"},
		{name: "spread within the skew", nodes: []*corev1.Node{Node("a", "9", "9Gi"), Node("b", "9", "9Gi")}, pods: []*corev1.Pod{Pod("x", "", "", On("a"), app("w"))},
			pod: Pod("p", "", "", app("w"), spread(2, corev1.LabelHostname, "w")), want: "a b"},
		{name: "spread without the label", nodes: []*corev1.Node{Node("a", "9", "9Gi")}, pod: Pod("p", "", "", app("w"), spread(1, "rack", "w")),
			want: "0/1 nodes are available: 1 node(s) didn't match pod topology spread constraints (missing required label)."},
		{name: "claim missing", nodes: []*corev1.Node{Node("a", "9", "9Gi")}, pod: Pod("p", "", "", claims("c")), want: `0/1 nodes are available: persistentvolumeclaim "c" not found.`},
		{name: "claim bound to a volume of one node", nodes: []*corev1.Node{Node("a", "9", "9Gi"), Node("b", "9", "9Gi")}, pod: Pod("p", "", "", claims("c")),
			claim: &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{"pv.kubernetes.io/bind-completed": "yes"}}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "v"}, Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound}},
			pv: &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{"b"}}}}}}}}}, want: "b"},
		{name: "node name", nodes: []*corev1.Node{Node("a", "9", "9Gi"), Node("b", "9", "9Gi")}, pod: Pod("p", "", "", On("b")), want: "b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := &Objects{}
			if c.claim != nil {
				o.Claims = map[string]*corev1.PersistentVolumeClaim{"default/c": c.claim}
				c.pv.Name = "v"
				o.PVs = []*corev1.PersistentVolume{c.pv}
			}
			e := engine.New(Cluster(c.nodes, c.pods...), o)
			prof := profile.Default().Profiles[0]
			// By a scan, and then by what is kept of its shape.
			for i := range 3 {
				if got := verdict(t, e, cluster.NewPod(c.pod), prof); got != c.want {
					t.Errorf("time %d: got  %s\nwant %s", i+1, got, c.want)
				}
			}
		})
	}
}

// faultOn finds a fault of the pod on one node.
type faultOn string

func (faultOn) Name() string        { return "fault" }
func (faultOn) Wakes() plugin.Event { return 0 }
func (f faultOn) Prepare(*cluster.Pod, plugin.View) (*plugin.Check, *plugin.Reason) {
	return &plugin.Check{Alone: true, Fits: func(n *cluster.Node) *plugin.Reason {
		if n.Name != string(f) {
			return nil
		}
		return &plugin.Reason{Plugin: "fault", Texts: []string{"its selector fails"}, Final: true, OfPod: true}
	}}, nil
}

func TestAFaultOfThePodThatOneNodeShowsKeepsItFromAll(t *testing.T) {
	e := engine.New(Cluster([]*corev1.Node{Node("a", "9", "9Gi"), Node("b", "9", "9Gi")}), &Objects{})
	for _, node := range []faultOn{"a", "b"} {
		got := verdict(t, e, cluster.NewPod(Pod("p", "", "")), &engine.Profile{Filters: []plugin.Filter{node}})
		if got != "0/2 nodes are available: its selector fails." {
			t.Errorf("on %s: %s", node, got)
		}
	}
}

func claims(name string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}}}
	}
}

// verdict lists the nodes that no filter refuses, or the refusal; the decision must
// be one of them.
func verdict(t *testing.T, e *engine.Engine, p *cluster.Pod, prof *engine.Profile) string {
	t.Helper()
	d := e.Decide(p, prof)
	if d.Refusal != nil {
		return d.Refusal.String()
	}
	var fit []string
	for _, n := range e.Fitting(p, prof) {
		fit = append(fit, n.Name)
	}
	if !slices.Contains(fit, d.Node.Name) {
		t.Errorf("%s was chosen of %v", d.Node.Name, fit)
	}
	return strings.Join(fit, " ")
}

// After any sequence of events and assumptions, the cache has the nodes, pods and sums of
// a model that the test keeps separately.
func TestClusterSumsEqualRecount(t *testing.T) {
	type sums struct{ milliCPU, memory, pods int64 }
	type placement struct {
		node     string
		requests sums
		assumed  bool
	}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		c := cluster.New()
		nodes, placed := map[string]bool{}, map[string]placement{}
		pods, requested := map[string]*cluster.Pod{}, map[string]sums{}
		for i := range 12 {
			name, milliCPU, mebibytes := fmt.Sprint("p", i), r.Int64N(900), r.Int64N(900)
			pods[name] = cluster.NewPod(Pod(name, fmt.Sprint(milliCPU, "m"), fmt.Sprint(mebibytes, "Mi")))
			requested[name] = sums{milliCPU, mebibytes << 20, 1}
		}
		for step := range 300 {
			name, node := fmt.Sprint("p", r.IntN(12)), fmt.Sprint("n", r.IntN(4))
			pod, requests := pods[name], requested[name]
			switch r.IntN(6) {
			case 0:
				c.SetNode(Node(node, "4", "8Gi"))
				nodes[node] = true
			case 1:
				c.RemoveNode(node) // its pods count again if the node returns
				delete(nodes, node)
			case 2:
				c.Assume(pod, node)
				placed[name] = placement{node, requests, true}
			case 3:
				bound := pod.DeepCopy()
				bound.Spec.NodeName = node
				c.SetPod(cluster.NewPod(bound))
				placed[name] = placement{node, requests, false}
			case 4:
				c.Forget(pod.UID)
				if placed[name].assumed {
					delete(placed, name)
				}
			case 5:
				c.RemovePod(pod.UID)
				delete(placed, name)
			}
			if got := len(c.Nodes()); got != len(nodes) {
				t.Fatalf("seed %d, step %d: got %d nodes, want %d", seed, step, got, len(nodes))
			}
			for _, n := range c.Nodes() {
				var want sums
				for _, p := range placed {
					if p.node == n.Name {
						want = sums{want.milliCPU + p.requests.milliCPU, want.memory + p.requests.memory, want.pods + 1}
					}
				}
				if got := (sums{n.Requested.MilliCPU, n.Requested.Memory, n.Requested.Pods}); got != want || int64(len(n.Pods)) != want.pods {
					t.Fatalf("seed %d, step %d, node %s: got %+v and %d pods, want %+v", seed, step, n.Name, got, len(n.Pods), want)
				}
				for _, p := range n.Pods {
					if want := placed[p.Name].node; n.Name != want {
						t.Fatalf("seed %d, step %d: got pod %s on node %q, want %q", seed, step, p.Name, n.Name, want)
					}
				}
			}
		}
	}
}

// TestBudgetsAreRespectedWherePossible: of two nodes the one whose pod has no
// budget loses it, until there is no other.
func TestBudgetsAreRespectedWherePossible(t *testing.T) {
	prio := func(n int32) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.Priority = &n } }
	kept := func(name, node string) *corev1.Pod {
		return Pod(name, "1", "", On(node), prio(1), Labels(map[string]string{"app": "kept"}))
	}
	e := engine.New(Cluster([]*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}, kept("x", "a"), Pod("y", "1", "", On("b"), prio(2), Labels(map[string]string{"app": "free"}))), &Objects{})
	e.SetBudgets([]engine.Budget{{Namespace: "default", Selector: labels.SelectorFromSet(labels.Set{"app": "kept"})}})
	prof := profile.Default().Profiles[0]
	preempt := func() *engine.Victims {
		p := cluster.NewPod(Pod("p", "1", "", prio(9)))
		return e.Preempt(p, prof, e.Decide(p, prof).Refusal)
	}
	if v := preempt(); v == nil || v.Node.Name != "b" || v.Violations != 0 {
		t.Fatalf("victims %+v, want those on b, though they are more important", v)
	}
	e.RemoveNode("b")
	if v := preempt(); v == nil || v.Node.Name != "a" || v.Violations != 1 {
		t.Fatalf("victims %+v, want those on a in spite of their budget", v)
	}
}

func TestSpread_EmptySelectorCountsNoPods(t *testing.T) {
	nodes := []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}
	e := engine.New(Cluster(nodes, Pod("other", "", "", On("a"))), &Objects{})
	p := Pod("p", "", "", spread(1, corev1.LabelHostname, "web"))
	p.Spec.TopologySpreadConstraints[0].LabelSelector = &metav1.LabelSelector{}
	if got := verdict(t, e, cluster.NewPod(p), profile.Default().Profiles[0]); got != "a b" {
		t.Errorf("got %q, want both nodes", got)
	}
}

// An absent selector matches no pod and an empty one matches all, but both print alike.
func TestAntiAffinity_AbsentAndEmptySelectorsDiffer(t *testing.T) {
	nodes := []*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}
	e := engine.New(Cluster(nodes, Pod("other", "", "", On("a"))), &Objects{})
	p := Pod("p", "", "", antiAffine("web"))
	p.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution = []corev1.PodAffinityTerm{
		{TopologyKey: corev1.LabelHostname},
		{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{}},
	}
	if got := verdict(t, e, cluster.NewPod(p), profile.Default().Profiles[0]); got != "b" {
		t.Errorf("got %q, want only node b", got)
	}
}

func TestPreempt_SearchesUntilNoBudgetIsViolated(t *testing.T) {
	protected, priority := map[string]string{"app": "db"}, int32(10)
	var nodes []*corev1.Node
	var pods []*corev1.Pod
	for i := range 200 {
		name := fmt.Sprint("n", i)
		nodes = append(nodes, Node(name, "1", "1Gi"))
		pods = append(pods, Pod(name, "1", "", On(name), Labels(protected)))
	}
	pods[77].Labels = nil
	e := engine.New(Cluster(nodes, pods...), &Objects{})
	e.SetBudgets([]engine.Budget{{Namespace: "default", Selector: labels.SelectorFromSet(protected)}})
	prof := profile.Default().Profiles[0]
	prof.CandidatesPercent, prof.CandidatesLeast = 0, 1
	p := cluster.NewPod(Pod("p", "1", "", func(p *corev1.Pod) { p.Spec.Priority = &priority }))
	v := e.Preempt(p, prof, e.Decide(p, prof).Refusal)
	if v == nil {
		t.Fatal("got no victims, want those on n77")
	}
	if v.Node.Name != "n77" {
		t.Errorf("got victims on %s, want those on n77", v.Node.Name)
	}
}

// The guard pod had no version label when it was created, so the API server left its selector unchanged.
func TestAntiAffinity_LabelAddedLaterDoesNotNarrowSelector(t *testing.T) {
	guard := Pod("guard", "", "", On("a"), antiAffine("web"), Labels(map[string]string{"version": "1"}))
	guard.CreationTimestamp = metav1.Unix(1, 0)
	guard.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].MatchLabelKeys = []string{"version"}
	e := engine.New(Cluster([]*corev1.Node{Node("a", "1", "1Gi"), Node("b", "1", "1Gi")}, guard), &Objects{})
	p := Pod("p", "", "", Labels(map[string]string{"app": "web", "version": "2"}))
	if got := verdict(t, e, cluster.NewPod(p), profile.Default().Profiles[0]); got != "b" {
		t.Errorf("got %q, want only node b", got)
	}
}

func TestPreempt_SkewCausedByNominatedPod(t *testing.T) {
	web, urgent := Labels(map[string]string{"app": "web"}), func(p *corev1.Pod) { p.Spec.Priority = new(int32(10)) }
	nodes := []*corev1.Node{Node("a", "4", "4Gi"), Node("b", "4", "4Gi", taint("x", corev1.TaintEffectNoSchedule))}
	e, prof := engine.New(Cluster(nodes, Pod("low", "1", "", On("a"), web)), &Objects{}), profile.Default().Profiles[0]
	e.Nominate(cluster.NewPod(Pod("nominated", "1", "", web, urgent)), "a")
	p := cluster.NewPod(Pod("p", "1", "", web, urgent, spread(2, corev1.LabelHostname, "web")))
	for attempt := range 3 { // Later attempts use a kept shape.
		refusal := e.Decide(p, prof).Refusal
		if refusal == nil {
			t.Fatalf("attempt %d: got a node, want a refusal", attempt)
		}
		if v := e.Preempt(p, prof, refusal); v == nil || len(v.Pods) != 1 || v.Pods[0].Name != "low" {
			t.Fatalf("attempt %d: got the victims %+v, want the pod low", attempt, v)
		}
	}
}
