package cgroups

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Figures holds the resource usage statistics of a cgroup and its descendants, in the same units for v1 and v2. Memory
// is in bytes. Counters that the kernel lacks and limits that are not set are zero.
type Figures struct {
	At time.Time

	CPU                         time.Duration
	Memory, WorkingSet          uint64 // WorkingSet excludes inactive file pages
	RSS, Cache, Mapped          uint64
	Faults, MajorFaults         uint64
	MemoryLimit                 uint64
	Swap                        uint64
	SwapLimit                   *uint64   // nil if unlimited
	CPUPressure, MemoryPressure *Pressure // nil if the kernel has no PSI

	// The remaining fields are set only by a full Read.
	User, System, Throttled   time.Duration
	Periods, ThrottledPeriods uint64
	Shares, Quota, Period     uint64 // in the units of Limits
	Peak, Reserved            uint64
	LimitHits, OOMKills       uint64
	Threads, ThreadLimit      uint64
	Processes                 []int // PIDs in this cgroup, excluding descendants
	Disks                     []DiskFigures
	IOPressure                *Pressure
}

// Pressure is the pressure stall information (PSI) for one resource. See https://docs.kernel.org/accounting/psi.html.
type Pressure struct{ Some, Full Stall }

// Stall is the total stall time, and the percentage of time stalled over the last 10, 60 and 300 seconds.
type Stall struct {
	Total                time.Duration
	Avg10, Avg60, Avg300 float64
}

// DiskFigures holds the I/O statistics for one block device.
type DiskFigures struct {
	Device                                 string // MAJOR:MINOR
	Reads, Writes, ReadBytes, WrittenBytes uint64
}

// Read returns a cgroup's CPU and memory usage, or all statistics if full is set. The error wraps os.ErrNotExist if the
// cgroup does not exist.
//
// docs/decisions/0032-cgroups-library.md explains why Read does not use opencontainers/cgroups.
func (t Tree) Read(group string, full bool) (Figures, error) {
	f := Figures{At: time.Now()}
	group = t.withCrunSubgroup(group)
	unified := t.cgroupDirOf(t.Unified, group)
	f.CPUPressure, f.MemoryPressure = unified.readPressure("cpu.pressure"), unified.readPressure("memory.pressure")
	if full {
		f.IOPressure = unified.readPressure("io.pressure")
	}
	memory := unified
	if t.V1 == nil {
		f.readV2(unified, full)
	} else {
		memory = t.cgroupDirOf(t.V1["memory"], group)
		f.readV1(func(controller string) cgroupDir { return t.cgroupDirOf(t.V1[controller], group) }, full)
	}
	// Check for existence last, so that a cgroup removed during the read is not reported with zero counters.
	if _, err := os.Stat(filepath.Join(string(memory), "memory.stat")); err != nil {
		return Figures{}, fmt.Errorf("read cgroup %s: %w", group, err)
	}
	return f, nil
}

// withCrunSubgroup returns the cgroup that has a container's limits and processes. With the systemd driver, crun leaves
// the container's scope empty and uses a child of it, on both cgroup v1 and v2.
func (t Tree) withCrunSubgroup(group string) string {
	if !strings.HasSuffix(group, ".scope") {
		return group
	}
	root, child := t.memoryRoot(), filepath.Join(group, "container")
	if _, err := os.Stat(filepath.Join(root, child)); err != nil || len(cgroupPIDs(filepath.Join(root, group))) > 0 {
		return group
	}
	return child
}

// memoryRoot returns the mount point of the hierarchy that has the memory controller.
func (t Tree) memoryRoot() string {
	if t.V1 != nil {
		return t.V1["memory"]
	}
	return t.Unified
}

// CreationTime returns the approximate creation time of a cgroup, or zero if it does not exist.
func (t Tree) CreationTime(group string) time.Time {
	// The directory's own mtime changes whenever a child cgroup is created.
	st, err := os.Stat(filepath.Join(t.memoryRoot(), group, "cgroup.procs"))
	if err != nil {
		return time.Time{}
	}
	return st.ModTime()
}

// readV2 reads the files described in https://docs.kernel.org/admin-guide/cgroup-v2.html.
func (f *Figures) readV2(g cgroupDir, full bool) {
	cpu, mem := g.readKeyValues("cpu.stat"), g.readKeyValues("memory.stat")
	micro := func(key string) time.Duration { return time.Duration(cpu[key]) * time.Microsecond }
	f.CPU = micro("usage_usec")
	f.RSS, f.Cache, f.Mapped, f.Faults, f.MajorFaults = mem["anon"], mem["file"], mem["file_mapped"], mem["pgfault"], mem["pgmajfault"]
	var counted bool
	if f.Memory, counted = g.readLimit("memory.current"); !counted { // the root has no such file
		f.Memory = f.RSS + f.Cache
	}
	f.WorkingSet = f.Memory - min(f.Memory, mem["inactive_file"])
	f.MemoryLimit, f.Swap = g.readUint("memory.max"), g.readUint("memory.swap.current")
	if n, ok := g.readLimit("memory.swap.max"); ok {
		f.SwapLimit = &n
	}
	if !full {
		return
	}
	f.User, f.System, f.Throttled = micro("user_usec"), micro("system_usec"), micro("throttled_usec")
	f.Periods, f.ThrottledPeriods = cpu["nr_periods"], cpu["nr_throttled"]
	if w := g.readUint("cpu.weight"); w > 0 {
		f.Shares = minShares + (w-1)*(maxShares-minShares)/9999
	}
	quota, period, _ := strings.Cut(g.readText("cpu.max"), " ")
	f.Quota, f.Period = uintOrZero(quota), uintOrZero(period)
	events := g.readKeyValues("memory.events")
	f.Peak, f.Reserved, f.LimitHits, f.OOMKills = g.readUint("memory.peak"), g.readUint("memory.min"), events["max"], events["oom_kill"]
	f.Threads, f.ThreadLimit, f.Processes = g.readUint("pids.current"), g.readUint("pids.max"), cgroupPIDs(string(g))
	for l := range strings.Lines(g.readText("io.stat")) {
		device, values := parseNestedKeys(l)
		if values["rios"] != "" {
			f.Disks = append(f.Disks, DiskFigures{device, uintOrZero(values["rios"]), uintOrZero(values["wios"]), uintOrZero(values["rbytes"]), uintOrZero(values["wbytes"])})
		}
	}
}

// userHZTick is USER_HZ, which is 100 on every architecture that Linux exports it for.
const userHZTick = time.Second / 100

// readV1 reads the files described in https://docs.kernel.org/admin-guide/cgroup-v1/.
func (f *Figures) readV1(dirOf func(controller string) cgroupDir, full bool) {
	cpuacct, memory := dirOf("cpuacct"), dirOf("memory")
	mem := memory.readKeyValues("memory.stat")
	f.CPU = time.Duration(cpuacct.readUint("cpuacct.usage"))
	f.RSS, f.Cache, f.Mapped, f.Faults, f.MajorFaults = mem["total_rss"], mem["total_cache"], mem["total_mapped_file"], mem["total_pgfault"], mem["total_pgmajfault"]
	f.Memory = memory.readUint("memory.usage_in_bytes")
	f.WorkingSet = f.Memory - min(f.Memory, mem["total_inactive_file"])
	f.MemoryLimit, f.Swap = memory.readUint("memory.limit_in_bytes"), mem["total_swap"]
	if memoryAndSwap, ok := memory.readLimit("memory.memsw.limit_in_bytes"); ok {
		n := memoryAndSwap - min(memoryAndSwap, f.MemoryLimit)
		f.SwapLimit = &n
	}
	if !full {
		return
	}
	cpu, pids := dirOf("cpu"), dirOf("pids")
	ticks, periods := cpuacct.readKeyValues("cpuacct.stat"), cpu.readKeyValues("cpu.stat")
	f.User, f.System = time.Duration(ticks["user"])*userHZTick, time.Duration(ticks["system"])*userHZTick
	f.Periods, f.ThrottledPeriods, f.Throttled = periods["nr_periods"], periods["nr_throttled"], time.Duration(periods["throttled_time"])
	f.Shares, f.Quota, f.Period = cpu.readUint("cpu.shares"), cpu.readUint("cpu.cfs_quota_us"), cpu.readUint("cpu.cfs_period_us")
	f.Peak, f.Reserved = memory.readUint("memory.max_usage_in_bytes"), memory.readUint("memory.soft_limit_in_bytes")
	f.LimitHits, f.OOMKills = memory.readUint("memory.failcnt"), memory.readKeyValues("memory.oom_control")["oom_kill"]
	f.Threads, f.ThreadLimit, f.Processes = pids.readUint("pids.current"), pids.readUint("pids.max"), cgroupPIDs(string(memory))
	// Lines have the form "MAJOR:MINOR Read 12", so the keys consist of the device and the operation.
	operations, size := dirOf("blkio").readKeyValues("blkio.throttle.io_serviced_recursive"), dirOf("blkio").readKeyValues("blkio.throttle.io_service_bytes_recursive")
	for key, reads := range operations {
		if d, ok := strings.CutSuffix(key, " Read"); ok {
			f.Disks = append(f.Disks, DiskFigures{d, reads, operations[d+" Write"], size[key], size[d+" Write"]})
		}
	}
	slices.SortFunc(f.Disks, func(a, b DiskFigures) int { return strings.Compare(a.Device, b.Device) })
}

// cgroupDir is a cgroup's directory in one hierarchy, or "" if that hierarchy is not mounted. Its methods treat
// unreadable files as empty, because the set of files depends on the kernel.
type cgroupDir string

func (Tree) cgroupDirOf(root, group string) cgroupDir {
	if root == "" {
		return ""
	}
	return cgroupDir(filepath.Join(root, group))
}

func (g cgroupDir) readText(file string) string {
	if g == "" {
		return ""
	}
	b, _ := os.ReadFile(string(g) + "/" + file)
	return strings.TrimSpace(string(b))
}

// readLimit reads a numeric file. It returns false for every spelling of unlimited: "max", -1 and the maximum value of
// cgroup v1.
func (g cgroupDir) readLimit(file string) (uint64, bool) {
	n, err := strconv.ParseUint(g.readText(file), 10, 64)
	if err != nil || n >= 1<<62 {
		return 0, false
	}
	return n, true
}

func (g cgroupDir) readUint(file string) uint64 {
	n, _ := g.readLimit(file)
	return n
}

// readKeyValues parses a file whose lines consist of a key and a number.
func (g cgroupDir) readKeyValues(file string) map[string]uint64 {
	out := map[string]uint64{}
	for l := range strings.SplitSeq(g.readText(file), "\n") {
		if key, value, found := strings.CutLast(l, " "); found && key != "" {
			out[key] = uintOrZero(value)
		}
	}
	return out
}

func (g cgroupDir) readPressure(file string) *Pressure { return ParsePressure(g.readText(file)) }

// ParsePressure parses a PSI file from a cgroup or /proc/pressure. It returns nil for empty input.
func ParsePressure(text string) *Pressure {
	if text == "" {
		return nil
	}
	var p Pressure
	for l := range strings.Lines(text) {
		kind, values := parseNestedKeys(l)
		share := func(key string) float64 { n, _ := strconv.ParseFloat(values[key], 64); return n }
		s := Stall{time.Duration(uintOrZero(values["total"])) * time.Microsecond, share("avg10"), share("avg60"), share("avg300")}
		switch kind {
		case "some":
			p.Some = s
		case "full":
			p.Full = s
		}
	}
	return &p
}

// parseNestedKeys parses a line of the form "NAME KEY=VALUE KEY=VALUE…".
func parseNestedKeys(line string) (name string, values map[string]string) {
	name, rest, _ := strings.Cut(line, " ")
	values = map[string]string{}
	for f := range strings.FieldsSeq(rest) {
		k, v, _ := strings.Cut(f, "=")
		values[k] = v
	}
	return name, values
}

// uintOrZero parses a decimal number and returns 0 if s is not one.
func uintOrZero(s string) uint64 {
	n, _ := strconv.ParseUint(s, 10, 64)
	return n
}
