package load

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CPU is the processor time, user and system, that a process has taken. It comes from the scheduler's clock, which counts
// nanoseconds. Only the time of a thread that is running can lag, by up to one tick.
func CPU(pid int) (time.Duration, error) {
	// This is the ID that clock_getcpuclockid(3) returns. The low three bits select the scheduler's clock of all threads.
	clock := int32(^pid<<3 | 2)
	var used unix.Timespec
	if err := unix.ClockGettime(clock, &used); err != nil {
		return 0, fmt.Errorf("read the CPU clock of process %d: %w", pid, err)
	}
	return time.Duration(used.Nano()), nil
}

// Memory is one quantity of /proc/PID/status, such as VmRSS, in MiB.
func Memory(pid int, what string) (float64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(b), what+":")
	var kib float64
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		return 0, fmt.Errorf("%s of process %d: %w", what, pid, err)
	}
	return kib / 1024, nil
}
