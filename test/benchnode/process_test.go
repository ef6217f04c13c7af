package benchnode

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// clockTick is the unit of the times in /proc/PID/stat on every Linux.
const clockTick = 10 * time.Millisecond

// process is the /proc directory of a systemd unit's main process on a host.
type process string

func unitProcess(t *testing.T, host int, unit string) process {
	t.Helper()
	first, err := cluster.Do(t.Context(), "pid", strconv.Itoa(host))
	must(t, err)
	own := runOnHost(t, host, "systemctl show -p MainPID --value "+unit)
	return process(fmt.Sprintf("/proc/%s/root/proc/%s", strings.TrimSpace(first), strings.TrimSpace(own)))
}

func (p process) read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(string(p), file))
	must(t, err)
	return string(b)
}

// cpuTime returns the CPU time of the process and its exited children, with a resolution of 10 ms.
func (p process) cpuTime(t *testing.T) time.Duration {
	t.Helper()
	stat := p.read(t, "stat")
	var ticks int
	// The name in parentheses can contain any character. Fields 12 to 15 after it are utime, stime, cutime and cstime.
	for _, field := range strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])[11:15] {
		n, err := strconv.Atoi(field)
		must(t, err)
		ticks += n
	}
	return time.Duration(ticks) * clockTick
}

// memory is a line of smaps_rollup, such as Pss, in MiB.
func (p process) memory(t *testing.T, what string) float64 {
	t.Helper()
	_, line, _ := strings.Cut(p.read(t, "smaps_rollup"), "\n"+what+":")
	var kib float64
	if _, err := fmt.Sscan(line, &kib); err != nil {
		t.Fatalf("%s of %s: %v", what, p, err)
	}
	return kib / 1024
}

// cpuTime returns the total CPU time of the node's agents.
func (n node) cpuTime(t *testing.T) (sum time.Duration) {
	t.Helper()
	for _, p := range n.agents {
		sum += p.cpuTime(t)
	}
	return sum
}

// memory sums an smaps_rollup field over the node's agents, in MiB.
func (n node) memory(t *testing.T, what string) (mib float64) {
	t.Helper()
	for _, p := range n.agents {
		mib += p.memory(t, what)
	}
	return mib
}
