package heap

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// capacityMaxAge is how long a changed limit, such as from `systemctl set-property`, can go unnoticed.
const capacityMaxAge = 10 * time.Second

type capacityReading struct {
	bytes uint64
	at    time.Time
}

var lastCapacity atomic.Pointer[capacityReading]

// MemoryCapacity returns the host's memory or the memory limit of this process's cgroup, whichever is less, in bytes. It
// returns 0 if the host's memory is unknown.
func MemoryCapacity() uint64 {
	reading := lastCapacity.Load()
	if reading == nil || time.Since(reading.at) > capacityMaxAge {
		reading = &capacityReading{memoryCapacity(os.DirFS("/")), time.Now()}
		lastCapacity.Store(reading)
	}
	return reading.bytes
}

func memoryCapacity(root fs.FS) uint64 {
	read := func(name string) string {
		data, _ := fs.ReadFile(root, name) // A missing file sets no limit.
		return strings.TrimSpace(string(data))
	}
	var kib uint64
	if _, err := fmt.Sscanf(read("proc/meminfo"), "MemTotal: %d kB", &kib); err != nil {
		return 0
	}
	capacity := kib << 10
	for line := range strings.SplitSeq(read("proc/self/cgroup"), "\n") {
		_, line, _ = strings.Cut(line, ":")
		controller, group, _ := strings.Cut(line, ":")
		if controller != "" && controller != "memory" { // cgroup v2 names no controller.
			continue
		}
		for group = path.Join("/", group); ; group = path.Dir(group) {
			for _, file := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
				if limit, err := strconv.ParseUint(read(path.Join("sys/fs/cgroup", controller, group, file)), 10, 64); err == nil {
					capacity = min(capacity, limit)
				}
			}
			if group == "/" {
				break
			}
		}
	}
	return capacity
}
