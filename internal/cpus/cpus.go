// Package cpus counts the processors of the host. runtime.NumCPU counts those that this process may run on, and an operator
// who keeps the host's services off the pods' processors makes that few.
package cpus

import (
	"os"
	"runtime"
	"strings"

	"k8s.io/utils/cpuset"
)

// Online is how many processors the kernel uses.
func Online() int {
	b, _ := os.ReadFile("/sys/devices/system/cpu/online") // without sysfs there is only what the process has
	all, _ := cpuset.Parse(strings.TrimSpace(string(b)))
	return max(all.Size(), runtime.NumCPU())
}
