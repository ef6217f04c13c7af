package bootstrap

import (
	"os"
	"strings"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// SwapAdvice describes how swap on this host affects pods.
func SwapAdvice() string { return swapAdvice(cgroups.LimitsSwap()) }

func swapAdvice(limited bool) string {
	if limited {
		return "pods do not use swap, except for Burstable containers with memorySwap.swapBehavior: LimitedSwap and, before Linux 6.4, the data they write to memory-backed volumes"
	}
	return "without cgroup v2, pod memory, including Secrets, may be written to swap: turn it off with `swapoff -a` and in /etc/fstab"
}

// Swaps returns the disks and files that this host swaps to.
func Swaps() []string {
	b, err := os.ReadFile("/proc/swaps")
	if err != nil { // a kernel without swap
		return nil
	}
	return parseSwaps(string(b))
}

func parseSwaps(table string) []string {
	var out []string
	for i, l := range strings.Split(table, "\n") {
		// Skip the header line, and zram devices, which are in memory.
		if f := strings.Fields(l); i > 0 && len(f) > 0 && !strings.HasPrefix(f[0], "/dev/zram") {
			out = append(out, strings.ReplaceAll(f[0], `\040`, " "))
		}
	}
	return out
}
