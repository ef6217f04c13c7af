package stats

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// Summary converts n to the /stats/summary format. Clients dereference the CPU and memory pointers without nil checks,
// so it sets every one that kubelet sets.
func Summary(n *Node) *statsapi.Summary {
	all := containerStats(Container{Group: n.Group})
	out := &statsapi.Summary{Pods: []statsapi.PodStats{}, Node: statsapi.NodeStats{
		NodeName: n.Name, StartTime: all.StartTime, CPU: all.CPU, Memory: all.Memory, Swap: all.Swap,
	}}
	for _, s := range n.Services {
		out.Node.SystemContainers = append(out.Node.SystemContainers, containerStats(s))
	}
	if len(n.Classes) > 0 {
		out.Node.SystemContainers = append(out.Node.SystemContainers, containerStats(Container{Name: statsapi.SystemContainerPods, Group: n.Classes[0]}))
	}
	if n.Whole {
		out.Node.IO, out.Node.Network, out.Node.Fs = all.IO, networkStats(n.Group, n.Links), fsStats(n.State)
		out.Node.Runtime = &statsapi.RuntimeStats{ImageFs: fsStats(n.Images), ContainerFs: fsStats(n.Images)}
		out.Node.Rlimit = &statsapi.RlimitStats{Time: metav1.NewTime(n.At), MaxPID: &n.Machine.TaskLimit, NumOfRunningProcesses: &n.Machine.Tasks}
	}
	for _, p := range n.Pods {
		all := containerStats(Container{Group: p.Group})
		s := statsapi.PodStats{PodRef: p.Ref, StartTime: all.StartTime, CPU: all.CPU, Memory: all.Memory, Swap: all.Swap, IO: all.IO,
			Containers: []statsapi.ContainerStats{}, Network: networkStats(p.Group, p.Links), VolumeStats: p.Volumes, EphemeralStorage: fsStats(p.Ephemeral)}
		var processes uint64
		for _, c := range p.Containers {
			s.Containers = append(s.Containers, containerStats(c))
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

func containerStats(c Container) statsapi.ContainerStats {
	at := metav1.NewTime(c.At)
	s := statsapi.ContainerStats{Name: c.Name, StartTime: metav1.NewTime(c.Started), Rootfs: fsStats(c.Layer), Logs: fsStats(c.Logs),
		CPU: &statsapi.CPUStats{Time: at, UsageNanoCores: &c.NanoCores, UsageCoreNanoSeconds: new(uint64(c.CPU)), PSI: psiStats(c.CPUPressure)},
		Memory: &statsapi.MemoryStats{Time: at, UsageBytes: &c.Memory, WorkingSetBytes: &c.WorkingSet, RSSBytes: &c.RSS,
			PageFaults: &c.Faults, MajorPageFaults: &c.MajorFaults, PSI: psiStats(c.MemoryPressure)},
		Swap: &statsapi.SwapStats{Time: at, SwapUsageBytes: &c.Swap},
	}
	if c.MemoryLimit > 0 {
		s.Memory.AvailableBytes = new(c.MemoryLimit - min(c.MemoryLimit, c.WorkingSet))
	}
	if l := c.SwapLimit; l != nil {
		s.Swap.SwapAvailableBytes = new(*l - min(*l, c.Swap))
	}
	if c.IOPressure != nil {
		s.IO = &statsapi.IOStats{Time: at, PSI: psiStats(c.IOPressure)}
	}
	return s
}

func psiStats(p *cgroups.Pressure) *statsapi.PSIStats {
	if p == nil {
		return nil
	}
	// The API documents nanoseconds, but kubelet sends the kernel's microseconds, and clients rely on that.
	data := func(s cgroups.Stall) statsapi.PSIData {
		return statsapi.PSIData{Total: uint64(s.Total.Microseconds()), Avg10: s.Avg10, Avg60: s.Avg60, Avg300: s.Avg300}
	}
	return &statsapi.PSIStats{Some: data(p.Some), Full: data(p.Full)}
}

func networkStats(g Group, links []Link) *statsapi.NetworkStats {
	if len(links) == 0 {
		return nil
	}
	out := &statsapi.NetworkStats{Time: metav1.NewTime(g.At)}
	for _, l := range links {
		s := statsapi.InterfaceStats{Name: l.Name, RxBytes: &l.Received.Bytes, RxErrors: &l.Received.Errors, TxBytes: &l.Sent.Bytes, TxErrors: &l.Sent.Errors}
		if l.Name == "eth0" { // the API defines eth0 as the default interface
			out.InterfaceStats = s
		}
		out.Interfaces = append(out.Interfaces, s)
	}
	return out
}

func fsStats(f *FileSystem) *statsapi.FsStats {
	if f == nil {
		return nil
	}
	return &statsapi.FsStats{Time: metav1.NewTime(f.At), CapacityBytes: &f.Capacity, AvailableBytes: &f.Available, UsedBytes: &f.Used,
		Inodes: &f.Inodes, InodesFree: &f.InodesFree, InodesUsed: &f.InodesUsed}
}
