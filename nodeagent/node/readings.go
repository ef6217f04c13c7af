package node

import (
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
)

// Kubelet's names for resources that can cause eviction but that pods cannot request.
const (
	Inodes v1.ResourceName = "inodes"
	PIDs   v1.ResourceName = "pids"
)

// PID is the resource name for process IDs in Config.Capacity and Config.Reserved. It does not appear in the Node's
// status.
const PID v1.ResourceName = "pid"

// defaultReservedPIDs is the default number of PIDs reserved for the system. The runtime needs about a dozen per pod,
// and an operator must still be able to log in.
const defaultReservedPIDs = 4096

// Reading is a measurement of an eviction signal: the available amount (Left) and the total (All).
type Reading struct {
	Signal   string
	Resource v1.ResourceName
	Dir      string // for file system signals, a directory on that file system
	Pods     bool   // measured against the limit for all pods instead of the host's capacity

	Left, All uint64
}

// Images reports whether the reading is for imagefs, which holds images and writable container layers.
func (r Reading) Images() bool { return strings.HasPrefix(r.Signal, "imagefs") }

// Condition returns the Node's pressure condition for the resource.
func (r Reading) Condition() v1.NodeConditionType {
	switch r.Resource {
	case v1.ResourceMemory:
		return v1.NodeMemoryPressure
	case PIDs:
		return v1.NodePIDPressure
	}
	return v1.NodeDiskPressure
}

// Amount formats n in the unit of the resource.
func (r Reading) Amount(n uint64) string {
	if r.Resource == Inodes || r.Resource == PIDs {
		return strconv.FormatUint(n, 10)
	}
	return fmt.Sprintf("%dKi", n>>10)
}

// readSignals measures the eviction signals of a condition, omitting those that cannot be read.
func (m *Manager) readSignals(condType v1.NodeConditionType) []Reading {
	switch condType {
	case v1.NodeMemoryPressure:
		return m.readMemory()
	case v1.NodePIDPressure:
		return m.readPIDs()
	}
	out := m.readDiskSpace("nodefs", m.cfg.RootDir)
	for _, d := range m.ImageDirs() {
		out = append(out, m.readDiskSpace("imagefs", d)...)
	}
	return out
}

// ImageDirs returns the image file system directories that the runtime last reported. The caller must not modify the
// slice.
func (m *Manager) ImageDirs() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.imageDirs
}

func (m *Manager) readMemory() (out []Reading) {
	left, err := meminfo("MemAvailable")
	all, aerr := meminfo("MemTotal")
	if err == nil && aerr == nil {
		out = append(out, Reading{Signal: memoryAvailable, Resource: v1.ResourceMemory, Left: uint64(left), All: uint64(all)})
	}
	limit := m.ForPods()[v1.ResourceMemory]
	return m.appendAllocatableReading(out, Reading{Signal: memoryAvailable, Resource: v1.ResourceMemory, All: uint64(limit.Value())}, m.cfg.PodsMemory)
}

func (m *Manager) readPIDs() (out []Reading) {
	if f := strings.Fields(line("/proc/loadavg")); len(f) >= 4 {
		_, tasks, _ := strings.Cut(f[3], "/")
		if used, err := strconv.ParseUint(tasks, 10, 64); err == nil && kernelTaskLimit() > 0 {
			all := uint64(kernelTaskLimit())
			out = append(out, Reading{Signal: pidAvailable, Resource: PIDs, Left: all - min(used, all), All: all})
		}
	}
	return m.appendAllocatableReading(out, Reading{Signal: pidAvailable, Resource: PIDs, All: uint64(m.PIDsForPods())}, m.cfg.PodsPIDs)
}

// appendAllocatableReading appends r to out, with the pods' usage subtracted from its total.
func (m *Manager) appendAllocatableReading(out []Reading, r Reading, use func() (int64, error)) []Reading {
	if use == nil || r.All == 0 { // no limit is set
		return out
	}
	used, err := use()
	if err != nil { // the pods' cgroup does not exist yet
		return out
	}
	r.Pods, r.Left = true, r.All-min(uint64(used), r.All)
	return append(out, r)
}

// readDiskSpace measures the file system of dir. fs is "nodefs" or "imagefs".
func (m *Manager) readDiskSpace(fs, dir string) []Reading {
	var st unix.Statfs_t
	if err := m.statfs(dir, &st); err != nil {
		return nil
	}
	block := uint64(st.Bsize)
	left, all := st.Bavail*block, st.Blocks*block
	all -= min(m.bytesReservedForVolumes(dir), all-min(left, all))
	freed, endedLogs := m.limitEndedLogs(fs+bytesAvailableSuffix, dir, left, all)
	left += freed
	if trash := m.cfg.Eviction.BytesInTrash(dir); trash > 0 {
		m.reclaimTrash(fs+bytesAvailableSuffix, dir, left, all)
		left, all = left+trash, max(all, left+trash)
	}
	left, all = left+endedLogs, max(all, left+endedLogs)
	out := []Reading{{Signal: fs + bytesAvailableSuffix, Resource: v1.ResourceEphemeralStorage, Dir: dir, Left: left, All: all}}
	if st.Files > 0 { // some file systems do not count inodes
		out = append(out, Reading{Signal: fs + inodesFreeSuffix, Resource: Inodes, Dir: dir, Left: st.Ffree, All: st.Files})
	}
	return out
}

// kernelTaskLimit returns the kernel's maximum number of tasks, or 0 if it is unknown. On Debian, pid_max is far above
// threads-max.
func kernelTaskLimit() int64 {
	pidMax, _ := strconv.ParseInt(line("/proc/sys/kernel/pid_max"), 10, 64)
	threads, _ := strconv.ParseInt(line("/proc/sys/kernel/threads-max"), 10, 64)
	return min(pidMax, threads)
}

// PIDsForPods returns the limit on processes and threads for all pods together. Zero means no limit.
func (m *Manager) PIDsForPods() int64 {
	all := kernelTaskLimit()
	if q, ok := m.cfg.Capacity[PID]; ok {
		all = q.Value()
	}
	reserved := min(defaultReservedPIDs, all/2)
	if q, ok := m.cfg.Reserved[PID]; ok {
		reserved = q.Value()
	}
	return max(all-reserved, 0)
}

// Swap returns the host's total swap space in bytes.
func Swap() int64 {
	n, _ := meminfo("SwapTotal") // a kernel without swap has no such line
	return n
}
