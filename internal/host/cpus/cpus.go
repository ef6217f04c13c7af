// Package cpus counts the host's CPUs. runtime.NumCPU counts only those in this process's affinity mask, which is small
// if an operator pins system services to reserved CPUs.
package cpus

import (
	"os"
	"runtime"
	"strings"

	"k8s.io/utils/cpuset"
)

// Online returns the number of online CPUs.
func Online() int {
	b, _ := os.ReadFile("/sys/devices/system/cpu/online") // Without sysfs, fall back to runtime.NumCPU.
	all, _ := cpuset.Parse(strings.TrimSpace(string(b)))
	return max(all.Size(), runtime.NumCPU())
}
