package stats

import (
	"strings"

	dto "github.com/prometheus/client_model/go"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// These have not the type that their names suggest.
const (
	inodesTotal = "container_fs_inodes_total"
	failCount   = "container_memory_failcnt"
)

// CAdvisor is a whole n in the form of /metrics/cadvisor:
// https://github.com/google/cadvisor/blob/master/docs/storage/prometheus.md. n is nil for a measurement that failed.
//
// Queries tell rows apart by their labels: a container has all of them; a sandbox, which has the pod's network, no
// container; a pod as a whole no image either; and the node, whose id is /, no pod.
func CAdvisor(n *Node) []*dto.MetricFamily {
	var p page
	p.add("container_scrape_error", "1 if a part of the node could not be measured.", nil, flag(n == nil || n.Lack != nil))
	p.add("machine_scrape_error", "1 if the machine could not be measured.", nil, flag(n == nil))
	if n == nil {
		return p.sorted()
	}
	p.machine(n.Machine)
	row := func(pod Pod, c Container) labels {
		l := labels{}.with("id", c.Path, "name", c.ID, "image", c.Image, "container", c.Name, "pod", pod.Ref.Name, "namespace", pod.Ref.Namespace)
		p.processors(l, c.Group)
		p.memory(l, c.Group)
		p.processes(l, c.Group)
		p.disks(l, c.Disks, n.Machine.Disks)
		p.space(l, c.Layer, c.Name == "")
		return l
	}
	root := row(Pod{}, Container{Group: n.Group, Layer: n.State})
	p.links(root, n.Links)
	if i := n.Images; i != nil && (n.State == nil || i.Device != n.State.Device) {
		p.space(root, i.with(i.Capacity-i.Available, i.Inodes-i.InodesFree), true)
	}
	for _, s := range n.Services {
		row(Pod{}, Container{Group: s.Group})
	}
	for _, g := range n.Classes {
		row(Pod{}, Container{Group: g})
	}
	for _, pod := range n.Pods {
		row(pod, Container{Group: pod.Group})
		if pod.Sandbox != nil {
			p.links(row(pod, *pod.Sandbox), pod.Links)
		}
		for _, c := range pod.Containers {
			row(pod, c)
		}
	}
	return p.sorted()
}

func (p *page) machine(m Machine) {
	l := labels{}.with("boot_id", m.BootID, "machine_id", m.ID, "system_uuid", m.UUID)
	p.add("machine_cpu_cores", "Logical processors.", l, float64(m.Processors))
	p.add("machine_cpu_physical_cores", "Physical cores.", l, float64(m.Cores))
	p.add("machine_cpu_sockets", "Sockets of processors.", l, float64(m.Sockets))
	p.add("machine_memory_bytes", "Memory of the machine.", l, float64(m.Memory))
	p.add("machine_swap_bytes", "Swap of the machine.", l, float64(m.Swap))
}

func (p *page) processors(l labels, g Group) {
	p.add("container_cpu_usage_seconds_total", "Processor time used.", l.with("cpu", "total"), g.CPU.Seconds())
	p.add("container_cpu_user_seconds_total", "Processor time used outside the kernel.", l, g.User.Seconds())
	p.add("container_cpu_system_seconds_total", "Processor time used in the kernel.", l, g.System.Seconds())
	p.add("container_spec_cpu_shares", "Weight among its siblings; 1024 is one processor.", l, float64(g.Shares))
	p.add("container_spec_cpu_period", "Period of the CPU limit, in microseconds.", l, float64(g.Period))
	if g.Quota > 0 {
		p.add("container_spec_cpu_quota", "Processor time that may be used in each period, in microseconds.", l, float64(g.Quota))
		p.add("container_cpu_cfs_periods_total", "Periods of the CPU limit in which it ran.", l, float64(g.Periods))
		p.add("container_cpu_cfs_throttled_periods_total", "Periods in which the CPU limit held it back.", l, float64(g.ThrottledPeriods))
		p.add("container_cpu_cfs_throttled_seconds_total", "Time for which the CPU limit held it back.", l, g.Throttled.Seconds())
	}
}

func (p *page) memory(l labels, g Group) {
	p.add("container_memory_usage_bytes", "Memory in use, with all files.", l, float64(g.Memory))
	p.add("container_memory_working_set_bytes", "Memory in use, without files that nobody reads.", l, float64(g.WorkingSet))
	p.add("container_memory_max_usage_bytes", "Most memory that was in use.", l, float64(g.Peak))
	p.add("container_memory_rss", "Anonymous memory, in bytes.", l, float64(g.RSS))
	p.add("container_memory_cache", "Files in memory, in bytes.", l, float64(g.Cache))
	p.add("container_memory_mapped_file", "Mapped files in memory, in bytes.", l, float64(g.Mapped))
	p.add("container_memory_swap", "Swap in use, in bytes.", l, float64(g.Swap))
	p.add(failCount, "Times that memory reached its limit.", l, float64(g.LimitHits))
	p.add("container_oom_events_total", "Processes killed for want of memory.", l, float64(g.OOMKills))
	for _, scope := range []string{"container", "hierarchy"} {
		p.add("container_memory_failures_total", "Page faults.", l.with("failure_type", "pgfault", "scope", scope), float64(g.Faults))
		p.add("container_memory_failures_total", "Page faults.", l.with("failure_type", "pgmajfault", "scope", scope), float64(g.MajorFaults))
	}
	var swap uint64
	if g.SwapLimit != nil {
		swap = *g.SwapLimit
	}
	p.add("container_spec_memory_limit_bytes", "Memory that may be used; 0 without a limit.", l, float64(g.MemoryLimit))
	p.add("container_spec_memory_reservation_limit_bytes", "Memory that is kept for it.", l, float64(g.Reserved))
	p.add("container_spec_memory_swap_limit_bytes", "Swap that may be used; 0 also without a limit.", l, float64(swap))
}

func (p *page) processes(l labels, g Group) {
	p.add("container_start_time_seconds", "When it started, in seconds since 1970.", l, epoch(g.Started))
	p.add("container_last_seen", "When it was measured, in seconds since 1970.", l, float64(g.At.Unix()))
	p.add("container_processes", "Processes in this very cgroup.", l, float64(len(g.Processes)))
	p.add("container_threads", "Threads.", l, float64(g.Threads))
	p.add("container_threads_max", "Threads that there may be; 0 without a limit.", l, float64(g.ThreadLimit))
	for resource, waits := range map[string]*cgroups.Pressure{"cpu": g.CPUPressure, "memory": g.MemoryPressure, "io": g.IOPressure} {
		if waits != nil {
			p.add("container_pressure_"+resource+"_waiting_seconds_total", "Time in which some processes waited for this resource.", l, waits.Some.Total.Seconds())
			p.add("container_pressure_"+resource+"_stalled_seconds_total", "Time in which all processes waited for this resource.", l, waits.Full.Total.Seconds())
		}
	}
}

func (p *page) disks(of labels, disks []cgroups.DiskFigures, names map[string]string) {
	for _, d := range disks {
		l := of.with("device", names[d.Device])
		p.add("container_fs_reads_total", "Reads of the device.", l, float64(d.Reads))
		p.add("container_fs_writes_total", "Writes to the device.", l, float64(d.Writes))
		p.add("container_fs_reads_bytes_total", "Bytes read of the device.", l, float64(d.ReadBytes))
		p.add("container_fs_writes_bytes_total", "Bytes written to the device.", l, float64(d.WrittenBytes))
		major, minor, _ := strings.Cut(d.Device, ":")
		p.add("container_blkio_device_usage_total", "Bytes read or written.", l.with("major", major, "minor", minor, "operation", "Read"), float64(d.ReadBytes))
		p.add("container_blkio_device_usage_total", "Bytes read or written.", l.with("major", major, "minor", minor, "operation", "Write"), float64(d.WrittenBytes))
	}
}

func (p *page) space(of labels, f *FileSystem, inodes bool) {
	if f == nil {
		return
	}
	l := of.with("device", f.Device)
	p.add("container_fs_usage_bytes", "What it has on the file system.", l, float64(f.Used))
	p.add("container_fs_limit_bytes", "Size of the file system.", l, float64(f.Capacity))
	if !inodes { // they say nothing of a container, and with containerd kubelet has none
		return
	}
	p.add("container_fs_inodes_free", "Free inodes of the file system.", l, float64(f.InodesFree))
	p.add(inodesTotal, "Inodes of the file system.", l, float64(f.Inodes))
}

func (p *page) links(of labels, links []Link) {
	for _, link := range links {
		l := of.with("interface", link.Name)
		for way, t := range map[string]Traffic{"receive": link.Received, "transmit": link.Sent} {
			p.add("container_network_"+way+"_bytes_total", "Bytes in this direction.", l, float64(t.Bytes))
			p.add("container_network_"+way+"_packets_total", "Packets in this direction.", l, float64(t.Packets))
			p.add("container_network_"+way+"_packets_dropped_total", "Packets dropped in this direction.", l, float64(t.Dropped))
			p.add("container_network_"+way+"_errors_total", "Errors in this direction.", l, float64(t.Errors))
		}
	}
}
