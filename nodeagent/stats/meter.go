package stats

import (
	"context"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

const (
	// runtimeWait is how long a measurement waits for the runtime; Prometheus gives a scrape ten seconds.
	runtimeWait = 5 * time.Second
	// runtimeGroup is where systemd runs the distribution's containerd.
	runtimeGroup = "/system.slice/containerd.service"
)

// Runtime is what a Meter asks the container runtime.
type Runtime interface {
	ListPodSandbox(context.Context, *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error)
	ContainerStats(ctx context.Context, id string) (*runtimeapi.ContainerStats, error)
	ListContainerStats(context.Context, *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error)
	ImageFsInfo(context.Context) (*runtimeapi.ImageFsInfoResponse, error)
}

// Meter measures one node. It is safe for concurrent use.
type Meter struct {
	Node         string
	Tree         cgroups.Tree
	Runtime      Runtime
	Root         string // has /proc, /sys and /etc; empty: /
	StateDir     string
	LogsDir      string // of pods
	SandboxImage string

	Pods      func() []*v1.Pod // with the status that the node knows
	Volumes   func(*v1.Pod) []statsapi.VolumeStats
	HostsFile func(*v1.Pod) string

	rates rates
}

// Measure fails where the node's own cgroup cannot be read, or ctx ends. What else is missing is in the Node's Lack.
func (m *Meter) Measure(ctx context.Context, want Want) (*Node, error) {
	if want.Rates && !m.rates.warm() {
		first, _, err := m.groups(ctx, false)
		if err != nil {
			return nil, err
		}
		m.rates.fill(first)
		select {
		case <-time.After(shortest):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	n, pods, err := m.groups(ctx, want.Whole)
	if err != nil {
		return nil, err
	}
	if want.Rates {
		m.rates.fill(n)
	}
	if want.Whole {
		m.complete(ctx, n, pods)
	}
	return n, nil
}

// groups reads the cgroups. The pods are those of the Node's, in their order.
func (m *Meter) groups(ctx context.Context, whole bool) (*Node, []*v1.Pod, error) {
	ctx, cancel := context.WithTimeout(ctx, runtimeWait)
	defer cancel()
	h := host(m.Root)
	root, err := m.group("/", h.booted(), whole)
	if err != nil {
		return nil, nil, err
	}
	n := &Node{Name: m.Node, Group: root, Machine: h.machine(whole), Whole: whole}
	n.MemoryLimit, n.Swap, n.SwapLimit = n.Machine.Memory, n.Machine.Swap-min(n.Machine.Swap, n.Machine.SwapFree), &n.Machine.Swap
	if n.CPUPressure == nil { // cgroup v1 alone, or a kernel before 5.9
		of := func(resource string) *cgroups.Pressure {
			return cgroups.ParsePressure(h.text("/proc/pressure/" + resource))
		}
		n.CPUPressure, n.MemoryPressure, n.IOPressure = of("cpu"), of("memory"), of("io")
	}
	for _, s := range [][2]string{{statsapi.SystemContainerKubelet, m.Tree.Process(h.path("/proc/self"))}, {statsapi.SystemContainerRuntime, runtimeGroup}} {
		if s[1] == "" || s[1] == "/" {
			continue // not run by systemd: it has no cgroup of its own
		}
		if g, err := m.group(s[1], m.Tree.Made(s[1]), whole); err == nil {
			n.Services = append(n.Services, Container{Name: s[0], Group: g})
		}
	}
	for _, path := range m.Tree.Classes() {
		if g, err := m.group(path, m.Tree.Made(path), whole); err == nil {
			n.Classes = append(n.Classes, g)
		}
	}
	all := slices.SortedFunc(slices.Values(m.Pods()), func(a, b *v1.Pod) int {
		if c := b.CreationTimestamp.Compare(a.CreationTimestamp.Time); c != 0 {
			return c
		}
		return strings.Compare(string(a.UID), string(b.UID))
	})
	var pods []*v1.Pod
	for _, pod := range all {
		if p, ok := m.pod(ctx, pod, whole); ok {
			n.Pods, pods = append(n.Pods, p), append(pods, pod)
		}
	}
	return n, pods, nil
}

func (m *Meter) group(path string, started time.Time, whole bool) (Group, error) {
	f, err := m.Tree.Read(path, whole)
	return Group{Path: path, Started: started, Figures: f}, err
}

// pod is false for one that has not begun, or has ended.
func (m *Meter) pod(ctx context.Context, pod *v1.Pod, whole bool) (Pod, bool) {
	if pod.Status.StartTime == nil {
		return Pod{}, false
	}
	g, err := m.group(m.Tree.Pod(pod.UID, cri.QOS(pod)), pod.Status.StartTime.Time, whole)
	if err != nil {
		return Pod{}, false
	}
	p := Pod{Ref: statsapi.PodReference{Name: pod.Name, Namespace: pod.Namespace, UID: string(pod.UID)}, Group: g}
	for _, s := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses, pod.Status.EphemeralContainerStatuses) {
		_, id, _ := strings.Cut(s.ContainerID, "://")
		if s.State.Running == nil || id == "" {
			continue
		}
		g, err := m.group(m.Tree.Container(p.Path, id), s.State.Running.StartedAt.Time, whole)
		if err == nil || m.ask(ctx, id, &g.Figures) {
			p.Containers = append(p.Containers, Container{Name: s.Name, ID: id, Image: s.Image, Group: g})
		}
	}
	return p, true
}

// ask has the runtime measure a container that has no cgroup on the host, as one in a virtual machine. It is false for one
// that has ended.
func (m *Meter) ask(ctx context.Context, id string, f *cgroups.Figures) bool {
	s, err := m.Runtime.ContainerStats(ctx, id)
	mem := s.GetMemory()
	if err != nil || mem.GetWorkingSetBytes() == nil {
		return false
	}
	*f = cgroups.Figures{At: time.Now(), CPU: time.Duration(s.GetCpu().GetUsageCoreNanoSeconds().GetValue()),
		Memory: mem.GetUsageBytes().GetValue(), WorkingSet: mem.GetWorkingSetBytes().GetValue(), RSS: mem.GetRssBytes().GetValue(),
		Faults: mem.GetPageFaults().GetValue(), MajorFaults: mem.GetMajorPageFaults().GetValue()}
	return true
}
