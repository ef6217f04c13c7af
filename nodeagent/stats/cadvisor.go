package stats

import (
	"strings"

	dto "github.com/prometheus/client_model/go"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// These metrics do not have the type that their suffix suggests.
const (
	inodesTotalMetric     = "container_fs_inodes_total"
	memoryFailCountMetric = "container_memory_failcnt"
)

// CAdvisor converts a full measurement to the /metrics/cadvisor format:
// https://github.com/google/cadvisor/blob/master/docs/storage/prometheus.md. n is nil if the measurement failed.
//
// Queries distinguish series by their labels. A container has all labels. A sandbox, which carries the pod's network
// metrics, has no container label. A pod's cgroup also has no image label. The node, whose id is /, also has no pod
// label.
func CAdvisor(n *Node) []*dto.MetricFamily {
	var p metricSet
	p.add("container_scrape_error", "1 if a part of the node could not be measured.", nil, boolToFloat(n == nil || n.Lack != nil))
	p.add("machine_scrape_error", "1 if the machine could not be measured.", nil, boolToFloat(n == nil))
	if n == nil {
		return p.sorted()
	}
	p.addMachine(n.Machine)
	addCgroup := func(pod Pod, c Container) labels {
		l := labels{}.with("id", c.Path, "name", c.ID, "image", c.Image, "container", c.Name, "pod", pod.Ref.Name, "namespace", pod.Ref.Namespace)
		p.addCPU(l, c.Group)
		p.addMemory(l, c.Group)
		p.addProcesses(l, c.Group)
		p.addDiskIO(l, c.Disks, n.Machine.Disks)
		p.addFileSystem(l, c.Layer, c.Name == "")
		return l
	}
	root := addCgroup(Pod{}, Container{Group: n.Group, Layer: n.State})
	p.addNetwork(root, n.Links)
	if i := n.Images; i != nil && (n.State == nil || i.Device != n.State.Device) {
		p.addFileSystem(root, i.withUsage(i.Capacity-i.Available, i.Inodes-i.InodesFree), true)
	}
	for _, s := range n.Services {
		addCgroup(Pod{}, Container{Group: s.Group})
	}
	for _, g := range n.Classes {
		addCgroup(Pod{}, Container{Group: g})
	}
	for _, pod := range n.Pods {
		addCgroup(pod, Container{Group: pod.Group})
		if pod.Sandbox != nil {
			p.addNetwork(addCgroup(pod, *pod.Sandbox), pod.Links)
		}
		for _, c := range pod.Containers {
			addCgroup(pod, c)
		}
	}
	return p.sorted()
}

func (p *metricSet) addMachine(m Machine) {
	l := labels{}.with("boot_id", m.BootID, "machine_id", m.ID, "system_uuid", m.UUID)
	p.add("machine_cpu_cores", "Number of logical CPUs.", l, float64(m.Processors))
	p.add("machine_cpu_physical_cores", "Physical cores.", l, float64(m.Cores))
	p.add("machine_cpu_sockets", "Number of CPU sockets.", l, float64(m.Sockets))
	p.add("machine_memory_bytes", "Memory of the machine.", l, float64(m.Memory))
	p.add("machine_swap_bytes", "Swap of the machine.", l, float64(m.Swap))
}

func (p *metricSet) addCPU(l labels, g Group) {
	p.add("container_cpu_usage_seconds_total", "Total CPU time used.", l.with("cpu", "total"), g.CPU.Seconds())
	p.add("container_cpu_user_seconds_total", "User CPU time used.", l, g.User.Seconds())
	p.add("container_cpu_system_seconds_total", "System CPU time used.", l, g.System.Seconds())
	p.add("container_spec_cpu_shares", "CPU shares relative to sibling cgroups; 1024 is one CPU.", l, float64(g.Shares))
	p.add("container_spec_cpu_period", "Period of the CPU limit, in microseconds.", l, float64(g.Period))
	if g.Quota > 0 {
		p.add("container_spec_cpu_quota", "CPU quota per period, in microseconds.", l, float64(g.Quota))
		p.add("container_cpu_cfs_periods_total", "Number of elapsed CFS enforcement periods.", l, float64(g.Periods))
		p.add("container_cpu_cfs_throttled_periods_total", "Number of throttled CFS periods.", l, float64(g.ThrottledPeriods))
		p.add("container_cpu_cfs_throttled_seconds_total", "Total time throttled by the CPU limit.", l, g.Throttled.Seconds())
	}
}

func (p *metricSet) addMemory(l labels, g Group) {
	p.add("container_memory_usage_bytes", "Memory in use, including all page cache.", l, float64(g.Memory))
	p.add("container_memory_working_set_bytes", "Memory in use, excluding inactive page cache.", l, float64(g.WorkingSet))
	p.add("container_memory_max_usage_bytes", "Peak memory usage.", l, float64(g.Peak))
	p.add("container_memory_rss", "Anonymous memory, in bytes.", l, float64(g.RSS))
	p.add("container_memory_cache", "Page cache, in bytes.", l, float64(g.Cache))
	p.add("container_memory_mapped_file", "Mapped files in memory, in bytes.", l, float64(g.Mapped))
	p.add("container_memory_swap", "Swap in use, in bytes.", l, float64(g.Swap))
	p.add(memoryFailCountMetric, "Times that memory reached its limit.", l, float64(g.LimitHits))
	p.add("container_oom_events_total", "Number of processes killed by the OOM killer.", l, float64(g.OOMKills))
	for _, scope := range []string{"container", "hierarchy"} {
		p.add("container_memory_failures_total", "Page faults.", l.with("failure_type", "pgfault", "scope", scope), float64(g.Faults))
		p.add("container_memory_failures_total", "Page faults.", l.with("failure_type", "pgmajfault", "scope", scope), float64(g.MajorFaults))
	}
	var swap uint64
	if g.SwapLimit != nil {
		swap = *g.SwapLimit
	}
	p.add("container_spec_memory_limit_bytes", "Memory that may be used; 0 without a limit.", l, float64(g.MemoryLimit))
	p.add("container_spec_memory_reservation_limit_bytes", "Memory reservation.", l, float64(g.Reserved))
	p.add("container_spec_memory_swap_limit_bytes", "Swap limit; also 0 if there is no limit.", l, float64(swap))
}

func (p *metricSet) addProcesses(l labels, g Group) {
	p.add("container_start_time_seconds", "Start time, in seconds since the Unix epoch.", l, unixSeconds(g.Started))
	p.add("container_last_seen", "Time of the measurement, in seconds since the Unix epoch.", l, float64(g.At.Unix()))
	p.add("container_processes", "Number of processes in the cgroup, excluding child cgroups.", l, float64(len(g.Processes)))
	p.add("container_threads", "Threads.", l, float64(g.Threads))
	p.add("container_threads_max", "Maximum number of threads; 0 without a limit.", l, float64(g.ThreadLimit))
	for resource, pressure := range map[string]*cgroups.Pressure{"cpu": g.CPUPressure, "memory": g.MemoryPressure, "io": g.IOPressure} {
		if pressure != nil {
			p.add("container_pressure_"+resource+"_waiting_seconds_total", "Time in which some processes waited for this resource.", l, pressure.Some.Total.Seconds())
			p.add("container_pressure_"+resource+"_stalled_seconds_total", "Time in which all processes waited for this resource.", l, pressure.Full.Total.Seconds())
		}
	}
}

func (p *metricSet) addDiskIO(base labels, disks []cgroups.DiskFigures, names map[string]string) {
	for _, d := range disks {
		l := base.with("device", names[d.Device])
		p.add("container_fs_reads_total", "Reads from the device.", l, float64(d.Reads))
		p.add("container_fs_writes_total", "Writes to the device.", l, float64(d.Writes))
		p.add("container_fs_reads_bytes_total", "Bytes read from the device.", l, float64(d.ReadBytes))
		p.add("container_fs_writes_bytes_total", "Bytes written to the device.", l, float64(d.WrittenBytes))
		major, minor, _ := strings.Cut(d.Device, ":")
		p.add("container_blkio_device_usage_total", "Bytes read or written.", l.with("major", major, "minor", minor, "operation", "Read"), float64(d.ReadBytes))
		p.add("container_blkio_device_usage_total", "Bytes read or written.", l.with("major", major, "minor", minor, "operation", "Write"), float64(d.WrittenBytes))
	}
}

func (p *metricSet) addFileSystem(base labels, f *FileSystem, inodes bool) {
	if f == nil {
		return
	}
	l := base.with("device", f.Device)
	p.add("container_fs_usage_bytes", "Bytes used on the file system.", l, float64(f.Used))
	p.add("container_fs_limit_bytes", "Size of the file system.", l, float64(f.Capacity))
	if !inodes { // inode totals are not per container, and kubelet omits them with containerd
		return
	}
	p.add("container_fs_inodes_free", "Free inodes of the file system.", l, float64(f.InodesFree))
	p.add(inodesTotalMetric, "Inodes of the file system.", l, float64(f.Inodes))
}

func (p *metricSet) addNetwork(base labels, links []Link) {
	for _, link := range links {
		l := base.with("interface", link.Name)
		for direction, t := range map[string]Traffic{"receive": link.Received, "transmit": link.Sent} {
			p.add("container_network_"+direction+"_bytes_total", "Bytes in this direction.", l, float64(t.Bytes))
			p.add("container_network_"+direction+"_packets_total", "Packets in this direction.", l, float64(t.Packets))
			p.add("container_network_"+direction+"_packets_dropped_total", "Packets dropped in this direction.", l, float64(t.Dropped))
			p.add("container_network_"+direction+"_errors_total", "Errors in this direction.", l, float64(t.Errors))
		}
	}
}
