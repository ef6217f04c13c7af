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
	// runtimeTimeout is how long a measurement waits for the runtime; Prometheus gives a scrape ten seconds.
	runtimeTimeout = 5 * time.Second
	// runtimeCgroup is where systemd runs the distribution's containerd.
	runtimeCgroup = "/system.slice/containerd.service"
)

// Runtime is the part of the CRI that a Meter uses.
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
	Root         string // contains /proc, /sys and /etc; the default is /
	StateDir     string
	LogsDir      string // the pod log directory
	SandboxImage string

	Pods      func() []*v1.Pod // returns the pods with their locally known status
	Volumes   func(*v1.Pod) []statsapi.VolumeStats
	HostsFile func(*v1.Pod) string

	rates rateTracker
}

// Measure collects the node's statistics. It fails only if the root cgroup cannot be read or ctx is done. Other errors
// are returned in Node.Lack.
func (m *Meter) Measure(ctx context.Context, want Options) (*Node, error) {
	if want.Rates && !m.rates.hasBaseline() {
		first, _, err := m.readCgroups(ctx, false)
		if err != nil {
			return nil, err
		}
		m.rates.setCPURates(first)
		select {
		case <-time.After(minRateWindow):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	n, pods, err := m.readCgroups(ctx, want.Whole)
	if err != nil {
		return nil, err
	}
	if want.Rates {
		m.rates.setCPURates(n)
	}
	if want.Whole {
		m.addNetworkAndStorage(ctx, n, pods)
	}
	return n, nil
}

// readCgroups reads all cgroups. The returned pods correspond to Node.Pods by index.
func (m *Meter) readCgroups(ctx context.Context, full bool) (*Node, []*v1.Pod, error) {
	ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
	defer cancel()
	h := hostFS(m.Root)
	root, err := m.readCgroup("/", h.bootTime(), full)
	if err != nil {
		return nil, nil, err
	}
	n := &Node{Name: m.Node, Group: root, Machine: h.readMachineInfo(full), Whole: full}
	n.MemoryLimit, n.Swap, n.SwapLimit = n.Machine.Memory, n.Machine.Swap-min(n.Machine.Swap, n.Machine.SwapFree), &n.Machine.Swap
	if n.CPUPressure == nil { // pure cgroup v1, or a kernel before 5.9
		readPressure := func(resource string) *cgroups.Pressure {
			return cgroups.ParsePressure(h.readFile("/proc/pressure/" + resource))
		}
		n.CPUPressure, n.MemoryPressure, n.IOPressure = readPressure("cpu"), readPressure("memory"), readPressure("io")
	}
	for _, s := range [][2]string{{statsapi.SystemContainerKubelet, m.Tree.Process(h.path("/proc/self"))}, {statsapi.SystemContainerRuntime, runtimeCgroup}} {
		if s[1] == "" || s[1] == "/" {
			continue // not run by systemd: it has no cgroup of its own
		}
		if g, err := m.readCgroup(s[1], m.Tree.CreationTime(s[1]), full); err == nil {
			n.Services = append(n.Services, Container{Name: s[0], Group: g})
		}
	}
	for _, path := range m.Tree.Classes() {
		if g, err := m.readCgroup(path, m.Tree.CreationTime(path), full); err == nil {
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
		if p, ok := m.readPod(ctx, pod, full); ok {
			n.Pods, pods = append(n.Pods, p), append(pods, pod)
		}
	}
	return n, pods, nil
}

func (m *Meter) readCgroup(path string, started time.Time, full bool) (Group, error) {
	f, err := m.Tree.Read(path, full)
	return Group{Path: path, Started: started, Figures: f}, err
}

// readPod reads a pod's cgroups. It returns false if the pod has not started or has terminated.
func (m *Meter) readPod(ctx context.Context, pod *v1.Pod, full bool) (Pod, bool) {
	if pod.Status.StartTime == nil {
		return Pod{}, false
	}
	g, err := m.readCgroup(m.Tree.Pod(pod.UID, cri.QOS(pod)), pod.Status.StartTime.Time, full)
	if err != nil {
		return Pod{}, false
	}
	p := Pod{Ref: statsapi.PodReference{Name: pod.Name, Namespace: pod.Namespace, UID: string(pod.UID)}, Group: g}
	for _, s := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses, pod.Status.EphemeralContainerStatuses) {
		_, id, _ := strings.Cut(s.ContainerID, "://")
		if s.State.Running == nil || id == "" {
			continue
		}
		g, err := m.readCgroup(m.Tree.Container(p.Path, id), s.State.Running.StartedAt.Time, full)
		if err == nil || m.readFromRuntime(ctx, id, &g.Figures) {
			p.Containers = append(p.Containers, Container{Name: s.Name, ID: id, Image: s.Image, Group: g})
		}
	}
	return p, true
}

// readFromRuntime gets CRI statistics for a container without a cgroup on the host, such as one in a VM. It returns
// false if the container has exited.
func (m *Meter) readFromRuntime(ctx context.Context, id string, f *cgroups.Figures) bool {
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
