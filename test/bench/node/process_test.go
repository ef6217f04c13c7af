//go:build cluster

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/load"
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

// machinePID returns the ID that the process has outside its host's PID namespace.
func (p procDir) machinePID(t *testing.T) int {
	t.Helper()
	namespace, err := os.Readlink(filepath.Join(string(p), "ns/pid"))
	testbed.Must(t, err)
	all, err := filepath.Glob("/proc/[0-9]*")
	testbed.Must(t, err)
	// The line NSpid has the process's ID in each nested namespace, the innermost last.
	sameID := regexp.MustCompile(`(?m)^NSpid:.*\t` + filepath.Base(string(p)) + `$`)
	for _, dir := range all {
		if other, err := os.Readlink(dir + "/ns/pid"); err != nil || other != namespace {
			continue
		}
		if status, err := os.ReadFile(dir + "/status"); err == nil && sameID.Match(status) {
			pid, err := strconv.Atoi(filepath.Base(dir))
			testbed.Must(t, err)
			return pid
		}
	}
	t.Fatalf("found no process in /proc that is %s", p)
	return 0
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

// agentCPUClock returns a function like agentCPUTime for short measurements. It counts nanoseconds, but no child processes.
func (n node) agentCPUClock(t *testing.T) func() time.Duration {
	t.Helper()
	var pids []int
	for _, p := range n.agentProcesses {
		pids = append(pids, p.machinePID(t))
	}
	return func() (sum time.Duration) {
		for _, pid := range pids {
			used, err := load.CPU(pid)
			testbed.Must(t, err)
			sum += used
		}
		return sum
	}
}

// agentMemoryMiB sums an smaps_rollup field over the node's agents, in MiB.
func (n node) agentMemoryMiB(t *testing.T, what string) (mib float64) {
	t.Helper()
	for _, p := range n.agentProcesses {
		mib += p.memoryMiB(t, what)
	}
	return mib
}
