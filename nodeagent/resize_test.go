package nodeagent

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// needs reads "cpu request/cpu limit/memory request/memory limit"; "-" is none.
func needs(s string) v1.ResourceRequirements {
	f := strings.Split(s, "/")
	list := func(cpu, memory string) v1.ResourceList {
		l := v1.ResourceList{}
		if cpu != "-" {
			l[v1.ResourceCPU] = resource.MustParse(cpu)
		}
		if memory != "-" {
			l[v1.ResourceMemory] = resource.MustParse(memory)
		}
		return l
	}
	return v1.ResourceRequirements{Requests: list(f[0], f[2]), Limits: list(f[1], f[3])}
}

// podOf has a container a, b, … for each one's needs.
func podOf(name string, all ...string) *v1.Pod {
	p := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "ns", UID: types.UID(name), Generation: 1},
		Spec: v1.PodSpec{NodeName: "n1", RestartPolicy: v1.RestartPolicyAlways}, Status: v1.PodStatus{QOSClass: v1.PodQOSBurstable}}
	for i, s := range all {
		p.Spec.Containers = append(p.Spec.Containers, v1.Container{Name: string(rune('a' + i)), Image: "x", Resources: needs(s)})
	}
	return p
}

// asks is the pod after a request for other resources.
func asks(p *v1.Pod, all ...string) *v1.Pod {
	p = p.DeepCopy()
	p.Generation++
	for i, s := range all {
		p.Spec.Containers[i].Resources = needs(s)
	}
	return p
}

// rig is an agent on a host, whose workers go on when they are told to.
type rig struct {
	*Agent
	*hostDependencies
	t      *testing.T
	events *record.FakeRecorder
}

// agentOn starts an agent with two CPUs and a GiB of memory; dir is what it
// keeps over restarts.
func agentOn(t *testing.T, h *host, dir string) *rig {
	t.Helper()
	c := fake.NewClientset()
	a, b, err := newUnwiredAgent(Config{NodeName: "n1", Client: c, NodeIPs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, Services: informers.NewSharedInformerFactory(c, 0).Core().V1().Services(),
		CRIEndpoint: h.socket, RootDir: dir, PodLogsDir: dir + "/logs", CgroupDriver: "cgroupfs", Logger: slog.New(slog.DiscardHandler),
		Capacity: v1.ResourceList{v1.ResourceCPU: resource.MustParse("2"), v1.ResourceMemory: resource.MustParse("1Gi")}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.runtime.Close(context.Background()) })
	n := &rig{Agent: a, hostDependencies: b, t: t, events: record.NewFakeRecorder(1000)}
	b.cgroups, a.events.recorder = hostCgroups{h}, n.events
	n.rewire()
	return n
}

// rewire creates the agent's components again, after a test has replaced a backend or changed the configuration. It
// must be called before the agent gets a pod.
func (n *rig) rewire() {
	n.wire(n.hostDependencies)
	n.workers.setWorkerStarter(func(*worker) {})
	n.watch.sources.initialPodListReceived.Store(true)
}

// tell tells the agent of a pod and returns the pod as the API has it after.
func (n *rig) tell(p *v1.Pod) *v1.Pod {
	n.t.Helper()
	n.watch.onPodAddedOrChanged(p)
	return n.goOn(p)
}

// goOn lets the pod's worker work until it has to wait.
func (n *rig) goOn(p *v1.Pod) *v1.Pod {
	n.t.Helper()
	w := n.workers.get(p.UID)
	if _, _, err := w.advance(context.Background()); err != nil {
		n.t.Fatal(err)
	}
	w.wg.Wait()
	p = p.DeepCopy()
	p.Status = n.workers.pods.get(p.UID).Status
	return p
}

// change is what a status says of a resize.
func change(p *v1.Pod) string {
	var out []string
	for _, c := range p.Status.Conditions {
		if c.Type == v1.PodResizePending || c.Type == v1.PodResizeInProgress {
			out = append(out, strings.TrimSpace(string(c.Type)+" "+c.Reason))
		}
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

func (n *rig) want(p *v1.Pod, conditions string, given, allocated *v1.Pod) {
	n.t.Helper()
	if got := change(p); got != conditions {
		n.t.Errorf("conditions %q, want %q", got, conditions)
	}
	if p.Status.ObservedGeneration != p.Generation {
		n.t.Errorf("observed generation %d of %d", p.Status.ObservedGeneration, p.Generation)
	}
	for i, s := range p.Status.ContainerStatuses {
		if !pods.SameResources(*s.Resources, given.Spec.Containers[i].Resources) {
			n.t.Errorf("container %s is said to have %v, want %v", s.Name, s.Resources, given.Spec.Containers[i].Resources)
		}
		if !pods.SameResources(v1.ResourceRequirements{Requests: s.AllocatedResources}, v1.ResourceRequirements{Requests: allocated.Spec.Containers[i].Resources.Requests}) {
			n.t.Errorf("container %s is said to be allocated %v, want %v", s.Name, s.AllocatedResources, allocated.Spec.Containers[i].Resources.Requests)
		}
	}
}

// TestResizeInPlace: the pod's cgroup makes room first, and gives it back last.
func TestResizeInPlace(t *testing.T) {
	for _, c := range []struct {
		name     string
		from, to []string
		steps    string // cgroups as shares/quota/MiB
	}{
		{"grow", []string{"100m/200m/32Mi/64Mi"}, []string{"500m/1/64Mi/128Mi"}, "pod p 512/100000/128, p-a 512/100000/128"},
		{"shrink", []string{"500m/1/64Mi/128Mi"}, []string{"100m/200m/32Mi/64Mi"}, "p-a 102/20000/64, pod p 102/20000/64"},
		{"one grows, one shrinks", []string{"100m/100m/32Mi/32Mi", "300m/300m/96Mi/96Mi"}, []string{"300m/300m/96Mi/96Mi", "100m/100m/32Mi/32Mi"},
			"p-b 102/10000/32, p-a 307/30000/96"},
		{"limits and requests are added", []string{"20m/-/-/-", "-/-/32Mi/-"}, []string{"20m/30m/-/-", "10m/-/32Mi/64Mi"}, "pod p 30/0/0, p-a 20/3000/0, p-b 10/0/64"},
		{"a request of memory alone is in no cgroup", []string{"100m/-/32Mi/-"}, []string{"100m/-/64Mi/-"}, "p-a 102/0/0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHost(t)
			n := agentOn(t, h, t.TempDir())
			p := podOf("p", c.from...)
			h.run(p)
			p = n.tell(p)
			n.want(p, "", p, p)
			h.took()
			p = n.tell(asks(p, c.to...))
			if got := h.took(); got != c.steps {
				t.Errorf("steps: %s\nwant:  %s", got, c.steps)
			}
			n.want(p, "", p, p)
		})
	}
}

// TestResizeOfThePodAsAWhole: its limits are also those of containers that have
// none of their own.
func TestResizeOfThePodAsAWhole(t *testing.T) {
	h := newHost(t)
	n := agentOn(t, h, t.TempDir())
	p := podOf("p", "-/-/-/-", "100m/100m/-/-")
	whole := func(p *v1.Pod, s string) *v1.Pod {
		r := needs(s)
		p.Spec.Resources = &r
		return p
	}
	h.run(p)
	p = n.tell(whole(p, "200m/200m/64Mi/64Mi"))
	for _, c := range []struct{ to, steps string }{
		{"400m/400m/128Mi/128Mi", "pod p 409/40000/128, p-a 409/40000/128, p-b 102/10000/128"},
		{"400m/400m/96Mi/128Mi", ""},
		{"200m/200m/64Mi/64Mi", "p-a 204/20000/64, p-b 102/10000/64, pod p 204/20000/64"},
	} {
		h.took()
		p = n.tell(whole(asks(p), c.to))
		if got := h.took(); got != c.steps {
			t.Errorf("%s: %s\nwant %s", c.to, got, c.steps)
		}
		n.want(p, "", p, p)
		if got := p.Status; !pods.SameResources(*got.Resources, needs(c.to)) || !pods.SameResources(v1.ResourceRequirements{Requests: got.AllocatedResources}, v1.ResourceRequirements{Requests: needs(c.to).Requests}) {
			t.Errorf("%s: the pod is said to have %v, allocated %v", c.to, got.Resources, got.AllocatedResources)
		}
	}

	h.memory["p-a"] = 40 << 20
	p = n.tell(whole(asks(p), "200m/200m/32Mi/32Mi"))
	if got := p.Status.Resources.Limits[v1.ResourceMemory]; change(p) != "PodResizeInProgress Error" || got.Value() != 64<<20 {
		t.Errorf("with the memory in use: %s, limit %s", change(p), got.String())
	}
}

// TestResizeWaitsForRoom: what does not fit now is put off and taken up when
// there is room, the more important pod first; what never fits is refused.
func TestResizeWaitsForRoom(t *testing.T) {
	h := newHost(t)
	n := agentOn(t, h, t.TempDir())
	all := map[string]*v1.Pod{}
	for name, cpu := range map[string]string{"big": "1500m/-/-/-", "low": "100m/-/-/-", "high": "100m/-/-/-"} {
		p := podOf(name, cpu)
		if name == "high" {
			p.Spec.Priority = new(int32)
			*p.Spec.Priority = 1000
		}
		h.run(p)
		all[name] = n.tell(p)
	}
	had := map[string]*v1.Pod{"low": all["low"], "high": all["high"]}
	for _, name := range []string{"low", "high"} {
		all[name] = n.tell(asks(all[name], "1500m/-/-/-"))
		n.want(all[name], "PodResizePending Deferred", had[name], had[name])
	}
	h.took()

	n.workers.remove(all["big"])
	n.loop.admitter.resizes()
	for name, conditions := range map[string]string{"high": "", "low": "PodResizePending Deferred"} {
		all[name] = n.goOn(all[name])
		if got := change(all[name]); got != conditions {
			t.Errorf("%s, with room for one: %q, want %q", name, got, conditions)
		}
	}
	if got := h.took(); got != "pod high 1536/0/0, high-a 1536/0/0" {
		t.Errorf("steps: %s", got)
	}

	all["low"] = n.tell(asks(all["low"], "3/-/-/-"))
	n.want(all["low"], "PodResizePending Infeasible", had["low"], had["low"])
	all["low"] = n.tell(asks(all["low"], "100m/-/-/-"))
	n.want(all["low"], "", all["low"], all["low"])
	if got := h.took(); got != "" {
		t.Errorf("a resize that was taken back did %s", got)
	}
}

// TestResizeByRestart: only a change of a resource whose policy asks for it
// restarts the container.
func TestResizeByRestart(t *testing.T) {
	h := newHost(t)
	n := agentOn(t, h, t.TempDir())
	p := podOf("p", "100m/200m/32Mi/64Mi")
	p.Spec.Containers[0].ResizePolicy = []v1.ContainerResizePolicy{{ResourceName: v1.ResourceCPU, RestartPolicy: v1.NotRequired}, {ResourceName: v1.ResourceMemory, RestartPolicy: v1.RestartContainer}}
	h.run(p)
	p = n.tell(p)
	h.took()
	p = n.tell(asks(p, "200m/200m/32Mi/64Mi"))
	if got := h.took(); got != "pod p 204/20000/64, p-a 204/20000/64" {
		t.Errorf("CPU: %s", got)
	}
	n.tell(asks(p, "200m/200m/48Mi/64Mi"))
	if got := h.took(); got != "p-a stopped" {
		t.Errorf("memory: %s", got)
	}
}

// TestResizeRefused: a change that the host refuses is told of and tried again,
// and does not keep a later one.
func TestResizeRefused(t *testing.T) {
	const small = "100m/-/32Mi/32Mi"
	for _, c := range []struct {
		name   string
		refuse func(*host)
		yield  func(*host)
		error  string
	}{
		{"memory in use", func(h *host) { h.memory["p-a"] = 40 << 20 }, func(h *host) { h.memory["p-a"] = 0 }, "container a: cannot set its memory limit (33554432) below current usage (41943040)"},
		{"memory in use by the pod", func(h *host) { h.memory["p"] = 40 << 20 }, func(h *host) { h.memory["p"] = 0 }, "cannot set the pod's memory limit (33554432) below current usage (41943040)"},
		{"the runtime", func(h *host) { h.refuse = errors.New("busy") }, func(h *host) { h.refuse = nil }, "container a: rpc error: code = Unknown desc = busy"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHost(t)
			n := agentOn(t, h, t.TempDir())
			p := podOf("p", "100m/-/64Mi/64Mi")
			h.run(p)
			first := n.tell(p)
			c.refuse(h)
			p = n.tell(asks(first, small))
			if got := change(p); got != "PodResizeInProgress Error" {
				t.Fatalf("conditions %q", got)
			}
			for _, cond := range p.Status.Conditions {
				if cond.Type == v1.PodResizeInProgress && (cond.Message != c.error || cond.ObservedGeneration != 2) {
					t.Errorf("condition %+v", cond)
				}
			}
			h.took()
			p = n.tell(p)
			if got := h.took(); got != "" || change(p) != "PodResizeInProgress Error" {
				t.Errorf("at once again: %q, %s", got, change(p))
			}
			c.yield(h)
			w := n.workers.get("p")
			for name, r := range w.known.Refusals { // the time passes
				r.Until = r.Until.Add(-time.Hour)
				w.known.Refusals[name] = r
			}
			p = n.goOn(p)
			n.want(p, "", p, p)

			c.refuse(h)
			p = n.tell(asks(p, "100m/-/16Mi/16Mi"))
			c.yield(h)
			p = n.tell(asks(p, small))
			n.want(p, "", p, p)
		})
	}
}

// TestResizeOutlivesTheAgent: the next noded knows what was granted, and what of
// it is yet to be done.
func TestResizeOutlivesTheAgent(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	n := agentOn(t, h, dir)
	big, p := podOf("big", "1500m/-/-/-"), podOf("p", "100m/-/32Mi/32Mi", "100m/-/-/-")
	h.run(big)
	h.run(p)
	n.tell(big)
	first := n.tell(p)
	h.refuse = errors.New("busy")
	granted := n.tell(asks(first, "200m/-/64Mi/64Mi", "100m/-/-/-"))
	deferred := n.tell(asks(granted, "1/-/64Mi/64Mi", "100m/-/-/-"))
	n.want(deferred, "PodResizeInProgress Error, PodResizePending Deferred", first, granted)
	h.took()

	h.refuse = nil
	n = agentOn(t, h, dir)
	n.watch.sources.initialPodListReceived.Store(false)
	p = n.tell(deferred) // the others are not known yet: nothing is decided
	if p.Status.ObservedGeneration != deferred.Status.ObservedGeneration {
		t.Errorf("observed generation %d", p.Status.ObservedGeneration)
	}
	n.tell(big)
	n.watch.sources.initialPodListReceived.Store(true)
	p = n.goOn(p)
	n.want(p, "PodResizePending Deferred", granted, granted)
	if got := h.took(); got != "pod p 307/0/0, p-a 204/0/64, pod big 1536/0/0" {
		t.Errorf("steps: %s", got)
	}
}

// TestResizeAfterAnUpgrade: of a noded that noted nothing, what it told the API
// is known.
func TestResizeAfterAnUpgrade(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	p := podOf("p", "100m/-/32Mi/64Mi")
	h.run(p)
	p = agentOn(t, h, dir).tell(p)
	if err := os.Remove(dir + "/pods/p/" + allocationFile); err != nil {
		t.Fatal(err)
	}
	h.took()
	n := agentOn(t, h, dir)
	p = n.tell(asks(p, "200m/-/32Mi/64Mi"))
	if got := h.took(); got != "pod p 204/0/64, p-a 204/0/64" {
		t.Errorf("steps: %s", got)
	}
	n.want(p, "", p, p)
}
