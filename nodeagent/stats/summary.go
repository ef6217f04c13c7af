package stats

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// Summary is n in the form of /stats/summary. Clients follow the pointers of processors and memory without a look, so
// all that kubelet sets are set.
func Summary(n *Node) *statsapi.Summary {
	all := container(Container{Group: n.Group})
	out := &statsapi.Summary{Pods: []statsapi.PodStats{}, Node: statsapi.NodeStats{
		NodeName: n.Name, StartTime: all.StartTime, CPU: all.CPU, Memory: all.Memory, Swap: all.Swap,
	}}
	for _, s := range n.Services {
		out.Node.SystemContainers = append(out.Node.SystemContainers, container(s))
	}
	if len(n.Classes) > 0 {
		out.Node.SystemContainers = append(out.Node.SystemContainers, container(Container{Name: statsapi.SystemContainerPods, Group: n.Classes[0]}))
	}
	if n.Whole {
		out.Node.IO, out.Node.Network, out.Node.Fs = all.IO, network(n.Group, n.Links), space(n.State)
		out.Node.Runtime = &statsapi.RuntimeStats{ImageFs: space(n.Images), ContainerFs: space(n.Images)}
		out.Node.Rlimit = &statsapi.RlimitStats{Time: metav1.NewTime(n.At), MaxPID: &n.Machine.TaskLimit, NumOfRunningProcesses: &n.Machine.Tasks}
	}
	for _, p := range n.Pods {
		all := container(Container{Group: p.Group})
		s := statsapi.PodStats{PodRef: p.Ref, StartTime: all.StartTime, CPU: all.CPU, Memory: all.Memory, Swap: all.Swap, IO: all.IO,
			Containers: []statsapi.ContainerStats{}, Network: network(p.Group, p.Links), VolumeStats: p.Volumes, EphemeralStorage: space(p.Ephemeral)}
		var processes uint64
		for _, c := range p.Containers {
			s.Containers = append(s.Containers, container(c))
			processes += uint64(len(c.Processes))
		}
		if p.Sandbox != nil {
			processes += uint64(len(p.Sandbox.Processes))
		}
		if n.Whole {
			s.ProcessStats = &statsapi.ProcessStats{ProcessCount: &processes}
		}
		out.Pods = append(out.Pods, s)
	}
	return out
}

func container(c Container) statsapi.ContainerStats {
	at := metav1.NewTime(c.At)
	s := statsapi.ContainerStats{Name: c.Name, StartTime: metav1.NewTime(c.Started), Rootfs: space(c.Layer), Logs: space(c.Logs),
		CPU: &statsapi.CPUStats{Time: at, UsageNanoCores: &c.NanoCores, UsageCoreNanoSeconds: new(uint64(c.CPU)), PSI: psi(c.CPUPressure)},
		Memory: &statsapi.MemoryStats{Time: at, UsageBytes: &c.Memory, WorkingSetBytes: &c.WorkingSet, RSSBytes: &c.RSS,
			PageFaults: &c.Faults, MajorPageFaults: &c.MajorFaults, PSI: psi(c.MemoryPressure)},
		Swap: &statsapi.SwapStats{Time: at, SwapUsageBytes: &c.Swap},
	}
	if c.MemoryLimit > 0 {
		s.Memory.AvailableBytes = new(c.MemoryLimit - min(c.MemoryLimit, c.WorkingSet))
	}
	if l := c.SwapLimit; l != nil {
		s.Swap.SwapAvailableBytes = new(*l - min(*l, c.Swap))
	}
	if c.IOPressure != nil {
		s.IO = &statsapi.IOStats{Time: at, PSI: psi(c.IOPressure)}
	}
	return s
}

func psi(p *cgroups.Pressure) *statsapi.PSIStats {
	if p == nil {
		return nil
	}
	// The API's comment says nanoseconds; kubelet sends the kernel's number as it is, and clients go by that.
	data := func(s cgroups.Stall) statsapi.PSIData {
		return statsapi.PSIData{Total: uint64(s.Total.Microseconds()), Avg10: s.Avg10, Avg60: s.Avg60, Avg300: s.Avg300}
	}
	return &statsapi.PSIStats{Some: data(p.Some), Full: data(p.Full)}
}

func network(g Group, links []Link) *statsapi.NetworkStats {
	if len(links) == 0 {
		return nil
	}
	out := &statsapi.NetworkStats{Time: metav1.NewTime(g.At)}
	for _, l := range links {
		s := statsapi.InterfaceStats{Name: l.Name, RxBytes: &l.Received.Bytes, RxErrors: &l.Received.Errors, TxBytes: &l.Sent.Bytes, TxErrors: &l.Sent.Errors}
		if l.Name == "eth0" { // the default one, by the API's definition
			out.InterfaceStats = s
		}
		out.Interfaces = append(out.Interfaces, s)
	}
	return out
}

func space(f *FileSystem) *statsapi.FsStats {
	if f == nil {
		return nil
	}
	return &statsapi.FsStats{Time: metav1.NewTime(f.At), CapacityBytes: &f.Capacity, AvailableBytes: &f.Available, UsedBytes: &f.Used,
		Inodes: &f.Inodes, InodesFree: &f.InodesFree, InodesUsed: &f.InodesUsed}
}
