package stats

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// hostFS is the root directory that contains /proc, /sys and /etc. Unreadable files are treated as empty.
type hostFS string

func (h hostFS) path(name string) string { return filepath.Join("/", string(h), name) }

func (h hostFS) readFile(name string) string {
	b, _ := os.ReadFile(h.path(name))
	return strings.TrimSpace(string(b))
}

// parseUint returns 0 if s is not a number.
func parseUint(s string) uint64 {
	n, _ := strconv.ParseUint(s, 10, 64)
	return n
}

// fieldValue returns the first word after key in the first line that starts with key.
func fieldValue(text, key string) string {
	for l := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(l, key); ok {
			word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			return word
		}
	}
	return ""
}

func (h hostFS) bootTime() time.Time {
	return time.Unix(int64(parseUint(fieldValue(h.readFile("/proc/stat"), "btime "))), 0)
}

func (h hostFS) readMachineInfo(full bool) Machine {
	info := h.readFile("/proc/meminfo")
	size := func(key string) uint64 { return parseUint(fieldValue(info, key)) << 10 }
	m := Machine{Memory: size("MemTotal:"), Swap: size("SwapTotal:"), SwapFree: size("SwapFree:")}
	if !full {
		return m
	}
	m.BootID, m.ID, m.UUID = h.readFile("/proc/sys/kernel/random/boot_id"), h.readFile("/etc/machine-id"), h.readFile("/sys/class/dmi/id/product_uuid")
	// Each thread uses a PID, so the lower limit applies.
	m.TaskLimit = int64(min(parseUint(h.readFile("/proc/sys/kernel/pid_max")), parseUint(h.readFile("/proc/sys/kernel/threads-max"))))
	if f := strings.Fields(h.readFile("/proc/loadavg")); len(f) > 3 {
		_, all, _ := strings.Cut(f[3], "/")
		m.Tasks = int64(parseUint(all))
	}
	const cpus = "/sys/devices/system/cpu/"
	entries, _ := os.ReadDir(h.path(cpus))
	sockets, cores := map[string]bool{}, map[[2]string]bool{}
	for _, e := range entries {
		// Only online CPUs have a topology directory.
		if socket := h.readFile(cpus + e.Name() + "/topology/physical_package_id"); socket != "" {
			m.Processors++
			sockets[socket], cores[[2]string{socket, h.readFile(cpus + e.Name() + "/topology/core_id")}] = true, true
		}
	}
	m.Sockets, m.Cores = len(sockets), len(cores)
	return m
}

// ignoredLinkPrefixes match interfaces that carry only host-internal traffic or are the host end of a pod's interface.
var ignoredLinkPrefixes = []string{"veth", "docker", "tripodb"}

// readNetworkInterfaces returns the interface counters in the network namespace of a process.
func (h hostFS) readNetworkInterfaces(pid string) []Link {
	var out []Link
	for l := range strings.Lines(h.readFile("/proc/" + pid + "/net/dev")) {
		name, rest, _ := strings.Cut(strings.TrimSpace(l), ":")
		f := strings.Fields(rest)
		if len(f) < 16 || name == "lo" || slices.ContainsFunc(ignoredLinkPrefixes, func(p string) bool { return strings.HasPrefix(name, p) }) {
			continue
		}
		traffic := func(f []string) Traffic {
			return Traffic{parseUint(f[0]), parseUint(f[1]), parseUint(f[2]), parseUint(f[3])}
		}
		out = append(out, Link{name, traffic(f), traffic(f[8:])})
	}
	return out
}

// devicePath returns the /dev path of the block device MAJOR:MINOR, or id if there is none.
func (h hostFS) devicePath(id string) string {
	if name := fieldValue(h.readFile("/sys/dev/block/"+id+"/uevent"), "DEVNAME="); name != "" {
		return "/dev/" + name
	}
	return id
}

// fileSystem returns the size and usage of the file system that contains dir.
func (h hostFS) fileSystem(dir string) (*FileSystem, error) {
	var fs unix.Statfs_t
	var st unix.Stat_t
	err := unix.Statfs(dir, &fs)
	if err == nil {
		err = unix.Stat(dir, &st)
	}
	if err != nil {
		return nil, fmt.Errorf("read the file system usage of %s: %w", dir, err)
	}
	block := uint64(fs.Frsize)
	return &FileSystem{
		Device: h.devicePath(fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))), At: time.Now(),
		Capacity: fs.Blocks * block, Available: fs.Bavail * block, Used: (fs.Blocks - fs.Bfree) * block,
		Inodes: fs.Files, InodesFree: fs.Ffree, InodesUsed: fs.Files - fs.Ffree,
	}, nil
}
