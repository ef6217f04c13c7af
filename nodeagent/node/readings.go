package node

import (
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
)

// Resources that may run short and that pods do not ask for, by kubelet's names.
const (
	Inodes v1.ResourceName = "inodes"
	PIDs   v1.ResourceName = "pids"
)

// PID is the name of process numbers in Config.Capacity and Config.Reserved. The Node does not tell of them.
const PID v1.ResourceName = "pid"

// hostPIDs are kept from pods unless the configuration says how many: the runtime takes a dozen for each pod, and who
// comes to look must be able to log in.
const hostPIDs = 4096

// Reading is how much is left of something.
type Reading struct {
	Signal   string
	Resource v1.ResourceName
	Dir      string // on the file system, where it is of one
	Pods     bool   // of what all pods together may take, not of the host

	Left, All uint64
}

// Images says whether it is of the file system on which the runtime keeps images, and what containers write.
func (r Reading) Images() bool { return strings.HasPrefix(r.Signal, "imagefs") }

// Condition is the one of the Node that tells when the resource is short.
func (r Reading) Condition() v1.NodeConditionType {
	switch r.Resource {
	case v1.ResourceMemory:
		return v1.NodeMemoryPressure
	case PIDs:
		return v1.NodePIDPressure
	}
	return v1.NodeDiskPressure
}

// Amount writes n of the resource for people.
func (r Reading) Amount(n uint64) string {
	if r.Resource == Inodes || r.Resource == PIDs {
		return strconv.FormatUint(n, 10)
	}
	return fmt.Sprintf("%dKi", n>>10)
}

// read measures what a condition is about. What cannot be measured is left out.
func (m *Manager) read(of v1.NodeConditionType) []Reading {
	switch of {
	case v1.NodeMemoryPressure:
		return m.readMemory()
	case v1.NodePIDPressure:
		return m.readPIDs()
	}
	out := m.readSpace("nodefs", m.cfg.RootDir)
	for _, d := range m.ImageDirs() {
		out = append(out, m.readSpace("imagefs", d)...)
	}
	return out
}

// ImageDirs are on the file systems of the runtime's images, as it last told. They must not be changed.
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
	return m.ofPods(out, Reading{Signal: memoryAvailable, Resource: v1.ResourceMemory, All: uint64(limit.Value())}, m.cfg.PodsMemory)
}

func (m *Manager) readPIDs() (out []Reading) {
	if f := strings.Fields(line("/proc/loadavg")); len(f) >= 4 {
		_, tasks, _ := strings.Cut(f[3], "/")
		if used, err := strconv.ParseUint(tasks, 10, 64); err == nil && mostPIDs() > 0 {
			all := uint64(mostPIDs())
			out = append(out, Reading{Signal: pidAvailable, Resource: PIDs, Left: all - min(used, all), All: all})
		}
	}
	return m.ofPods(out, Reading{Signal: pidAvailable, Resource: PIDs, All: uint64(m.PIDsForPods())}, m.cfg.PodsPIDs)
}

// ofPods adds r, of which pods use so much, to out.
func (m *Manager) ofPods(out []Reading, r Reading, use func() (int64, error)) []Reading {
	if use == nil || r.All == 0 { // no limit is set then
		return out
	}
	used, err := use()
	if err != nil { // they have no control group yet
		return out
	}
	r.Pods, r.Left = true, r.All-min(uint64(used), r.All)
	return append(out, r)
}

// readSpace measures the file system of dir, which is fs in kubelet's words.
func (m *Manager) readSpace(fs, dir string) []Reading {
	var st unix.Statfs_t
	if err := m.statfs(dir, &st); err != nil {
		return nil
	}
	block := uint64(st.Bsize)
	left, all := st.Bavail*block, st.Blocks*block
	all -= min(m.volumeSpace(dir), all-min(left, all))
	out := []Reading{{Signal: fs + bytesAvailable, Resource: v1.ResourceEphemeralStorage, Dir: dir, Left: left, All: all}}
	if st.Files > 0 { // some count none
		out = append(out, Reading{Signal: fs + inodesFree, Resource: Inodes, Dir: dir, Left: st.Ffree, All: st.Files})
	}
	return out
}

// mostPIDs is how many tasks the kernel makes; 0: it does not say. Debian's pid_max is far above the other limit.
func mostPIDs() int64 {
	numbers, _ := strconv.ParseInt(line("/proc/sys/kernel/pid_max"), 10, 64)
	threads, _ := strconv.ParseInt(line("/proc/sys/kernel/threads-max"), 10, 64)
	return min(numbers, threads)
}

// PIDsForPods is how many processes and threads all pods together may have; 0: any number.
func (m *Manager) PIDsForPods() int64 {
	all := mostPIDs()
	if q, ok := m.cfg.Capacity[PID]; ok {
		all = q.Value()
	}
	kept := min(hostPIDs, all/2)
	if q, ok := m.cfg.Reserved[PID]; ok {
		kept = q.Value()
	}
	return max(all-kept, 0)
}

// Swap is how many bytes of it the host has.
func Swap() int64 {
	n, _ := meminfo("SwapTotal") // a kernel without swap has no such line
	return n
}
