//go:build cluster

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// clockTick is the unit of the times in /proc/PID/stat on every Linux.
const clockTick = 10 * time.Millisecond

// procDir is the /proc directory of a systemd unit's main process on a host.
type procDir string

func unitProcess(t *testing.T, host int, unit string) procDir {
	t.Helper()
	first, err := bed.Fleet.Do(t.Context(), "pid", strconv.Itoa(host))
	testbed.Must(t, err)
	own := bed.Host(host).Run(t, "systemctl show -p MainPID --value "+unit)
	return procDir(fmt.Sprintf("/proc/%s/root/proc/%s", strings.TrimSpace(first), own))
}

func (p procDir) read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(string(p), file))
	testbed.Must(t, err)
	return string(b)
}

// agentCPUTime returns the CPU time of the process and its exited children, with a resolution of 10 ms.
func (p procDir) cpuTime(t *testing.T) time.Duration {
	t.Helper()
	stat := p.read(t, "stat")
	var ticks int
	// The name in parentheses can contain any character. Fields 12 to 15 after it are utime, stime, cutime and cstime.
	for _, field := range strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])[11:15] {
		n, err := strconv.Atoi(field)
		testbed.Must(t, err)
		ticks += n
	}
	return time.Duration(ticks) * clockTick
}

// memoryMiB is a line of smaps_rollup, such as Pss, in MiB.
func (p procDir) memoryMiB(t *testing.T, what string) float64 {
	t.Helper()
	_, line, _ := strings.Cut(p.read(t, "smaps_rollup"), "\n"+what+":")
	var kib float64
	if _, err := fmt.Sscan(line, &kib); err != nil {
		t.Fatalf("%s of %s: %v", what, p, err)
	}
	return kib / 1024
}

// agentCPUTime returns the total CPU time of the node's agents.
func (n node) agentCPUTime(t *testing.T) (sum time.Duration) {
	t.Helper()
	for _, p := range n.agentProcesses {
		sum += p.cpuTime(t)
	}
	return sum
}

// agentMemoryMiB sums an smaps_rollup field over the node's agents, in MiB.
func (n node) agentMemoryMiB(t *testing.T, what string) (mib float64) {
	t.Helper()
	for _, p := range n.agentProcesses {
		mib += p.memoryMiB(t, what)
	}
	return mib
}
