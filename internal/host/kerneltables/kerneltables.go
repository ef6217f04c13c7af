// Package kerneltables sizes and monitors the kernel's network tables that fill up as a cluster grows. The kernel drops
// packets when one of them is full.
package kerneltables

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/sysctl"
)

const (
	// neighbourLimit has room for 10,000 hosts on one segment, of which each can take three IPv6 entries, and for the
	// pods: all network namespaces share one table. Unused room costs no memory.
	neighbourLimit = 65536
	warningPercent = 90
)

// NeighbourLimits returns the minimum limits of the ARP and NDP tables. They exist only in the host's own network namespace.
func NeighbourLimits() (settings []sysctl.Setting) {
	// Below gc_thresh1 the kernel keeps unused entries, so that a ping to a rarely contacted host needs no broadcast.
	thresholds := [...]int{1: neighbourLimit / 4, 2: neighbourLimit * 3 / 4, 3: neighbourLimit}
	for _, family := range []string{"ipv4", "ipv6"} {
		for i := 3; i >= 1; i-- { // The hard limit is raised first.
			settings = append(settings, sysctl.Setting{Name: fmt.Sprintf("net.%s.neigh.default.gc_thresh%d", family, i),
				Value: strconv.Itoa(thresholds[i]), AtLeast: true, Optional: true})
		}
	}
	return settings
}

// Warnings describes each table of this host that is nearly full. It skips the tables that it cannot read.
func Warnings() []string { return warnings(os.DirFS("/proc")) }

func warnings(proc fs.FS) (out []string) {
	for _, table := range []struct{ name, statistics, limit string }{
		{"IPv4 neighbour", "arp_cache", "net.ipv4.neigh.default.gc_thresh3"},
		{"IPv6 neighbour", "ndisc_cache", "net.ipv6.neigh.default.gc_thresh3"},
		{"conntrack", "nf_conntrack", "net.netfilter.nf_conntrack_max"},
	} {
		// Below a heading, each CPU has a row that starts with the size of the whole table.
		entries := readNumber(proc, "net/stat/"+table.statistics, 1, 16)
		limit := readNumber(proc, "sys/"+strings.ReplaceAll(table.limit, ".", "/"), 0, 10)
		if limit > 0 && entries*100 >= limit*warningPercent {
			out = append(out, fmt.Sprintf("the kernel's %s table has %d of %d entries, and packets are dropped when it is full: set %s=%d in /etc/sysctl.d, and run `sysctl --system`",
				table.name, entries, limit, table.limit, max(2*limit, neighbourLimit)))
		}
	}
	return out
}

// readNumber returns the number at the start of a line of a file, or 0 if there is none.
func readNumber(proc fs.FS, file string, line, base int) int64 {
	b, err := fs.ReadFile(proc, file)
	lines := strings.Split(string(b), "\n")
	if err != nil || line >= len(lines) {
		return 0
	}
	field, _, _ := strings.Cut(lines[line], " ")
	n, _ := strconv.ParseInt(field, base, 64)
	return n
}
