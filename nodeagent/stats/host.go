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

// host is the directory that has /proc, /sys and /etc. What cannot be read there is empty.
type host string

func (h host) path(name string) string { return filepath.Join("/", string(h), name) }

func (h host) text(name string) string {
	b, _ := os.ReadFile(h.path(name))
	return strings.TrimSpace(string(b))
}

// number is 0 for what is none.
func number(s string) uint64 {
	n, _ := strconv.ParseUint(s, 10, 64)
	return n
}

// value is the first word after key, in the first line of text that begins with it.
func value(text, key string) string {
	for l := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(l, key); ok {
			word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			return word
		}
	}
	return ""
}

func (h host) booted() time.Time {
	return time.Unix(int64(number(value(h.text("/proc/stat"), "btime "))), 0)
}

func (h host) machine(whole bool) Machine {
	info := h.text("/proc/meminfo")
	size := func(key string) uint64 { return number(value(info, key)) << 10 }
	m := Machine{Memory: size("MemTotal:"), Swap: size("SwapTotal:"), SwapFree: size("SwapFree:")}
	if !whole {
		return m
	}
	m.BootID, m.ID, m.UUID = h.text("/proc/sys/kernel/random/boot_id"), h.text("/etc/machine-id"), h.text("/sys/class/dmi/id/product_uuid")
	// Each thread takes a PID, so the lower of the two limits holds.
	m.TaskLimit = int64(min(number(h.text("/proc/sys/kernel/pid_max")), number(h.text("/proc/sys/kernel/threads-max"))))
	if f := strings.Fields(h.text("/proc/loadavg")); len(f) > 3 {
		_, all, _ := strings.Cut(f[3], "/")
		m.Tasks = int64(number(all))
	}
	const cpus = "/sys/devices/system/cpu/"
	entries, _ := os.ReadDir(h.path(cpus))
	sockets, cores := map[string]bool{}, map[[2]string]bool{}
	for _, e := range entries {
		// Only processors that are online have a topology.
		if socket := h.text(cpus + e.Name() + "/topology/physical_package_id"); socket != "" {
			m.Processors++
			sockets[socket], cores[[2]string{socket, h.text(cpus + e.Name() + "/topology/core_id")}] = true, true
		}
	}
	m.Sockets, m.Cores = len(sockets), len(cores)
	return m
}

// inner are how the names of links begin whose traffic stays on the host, or is a pod's seen from the other side.
var inner = []string{"veth", "docker", "tripodb"}

// links are those in the network namespace of a process.
func (h host) links(pid string) []Link {
	var out []Link
	for l := range strings.Lines(h.text("/proc/" + pid + "/net/dev")) {
		name, rest, _ := strings.Cut(strings.TrimSpace(l), ":")
		f := strings.Fields(rest)
		if len(f) < 16 || name == "lo" || slices.ContainsFunc(inner, func(p string) bool { return strings.HasPrefix(name, p) }) {
			continue
		}
		traffic := func(f []string) Traffic { return Traffic{number(f[0]), number(f[1]), number(f[2]), number(f[3])} }
		out = append(out, Link{name, traffic(f), traffic(f[8:])})
	}
	return out
}

// device is the file of the block device MAJOR:MINOR, or that number where it has none.
func (h host) device(id string) string {
	if name := value(h.text("/sys/dev/block/"+id+"/uevent"), "DEVNAME="); name != "" {
		return "/dev/" + name
	}
	return id
}

// fileSystem is that of a directory.
func (h host) fileSystem(dir string) (*FileSystem, error) {
	var fs unix.Statfs_t
	var st unix.Stat_t
	err := unix.Statfs(dir, &fs)
	if err == nil {
		err = unix.Stat(dir, &st)
	}
	if err != nil {
		return nil, fmt.Errorf("see how full %s is: %w", dir, err)
	}
	block := uint64(fs.Frsize)
	return &FileSystem{
		Device: h.device(fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))), At: time.Now(),
		Capacity: fs.Blocks * block, Available: fs.Bavail * block, Used: (fs.Blocks - fs.Bfree) * block,
		Inodes: fs.Files, InodesFree: fs.Ffree, InodesUsed: fs.Files - fs.Ffree,
	}, nil
}
