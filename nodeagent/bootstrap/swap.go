package bootstrap

import (
	"os"
	"strings"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// SwapAdvice is what it means for pods that this host swaps.
func SwapAdvice() string { return swapAdvice(cgroups.LimitsSwap()) }

func swapAdvice(limited bool) string {
	if limited {
		return "pods stay out of it, but for Burstable containers with memorySwap.swapBehavior: LimitedSwap and, before Linux 6.4, what those write to volumes in memory"
	}
	return "without cgroup v2 what pods keep in memory, Secrets too, may be written there: turn it off with `swapoff -a`, and in /etc/fstab"
}

// Swaps returns the disks and files that this host swaps to.
func Swaps() []string {
	b, err := os.ReadFile("/proc/swaps")
	if err != nil { // a kernel without swap
		return nil
	}
	return swaps(string(b))
}

func swaps(table string) []string {
	var out []string
	for i, l := range strings.Split(table, "\n") {
		// The first line is the table's head; zram is memory.
		if f := strings.Fields(l); i > 0 && len(f) > 0 && !strings.HasPrefix(f[0], "/dev/zram") {
			out = append(out, strings.ReplaceAll(f[0], `\040`, " "))
		}
	}
	return out
}
