package upkeep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// healthTimeout is how long a daemon has to become healthy after systemd has started it. systemd's own start
	// timeout covers the loading of a large store.
	healthTimeout = 3 * time.Minute
	// minHealthyTime is how long the daemon must stay healthy without a restart.
	minHealthyTime = 3 * time.Second
	// maxRestarts is the number of restarts after which the daemon counts as failed.
	maxRestarts = 3
)

func (a Agent) unitProperty(name string) int {
	out, _ := runWithLockRetry("systemctl", "show", "--value", "--property="+name, a.Daemon+".service") // an error yields 0, which callers can handle
	n, _ := strconv.Atoi(strings.TrimSpace(out))
	return n
}

// runsOldBinary reports whether a process runs a binary that has been replaced. This happens if the package's restart
// was interrupted or forbidden by policy.
func (a Agent) runsOldBinary(pid int) bool {
	running, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	onDisk, diskErr := os.Stat("/usr/bin/" + a.Daemon)
	return err == nil && diskErr == nil && !os.SameFile(running, onDisk)
}

// waitForHealthyDaemon waits until the installed daemon is healthy. Otherwise it returns an error with an excerpt of the
// journal.
func (a Agent) waitForHealthyDaemon(ctx context.Context) error {
	if a.runsOldBinary(a.unitProperty("MainPID")) {
		_, _ = runWithLockRetry("systemctl", "restart", a.Daemon+".service") // the health check below detects a failure
	}
	began, restarts := time.Now(), a.unitProperty("NRestarts")
	var healthErr error
	for pid, since := 0, began; time.Since(began) < healthTimeout && a.unitProperty("NRestarts") < restarts+maxRestarts; {
		checkCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		healthErr = a.Serves(checkCtx)
		cancel()
		if now := a.unitProperty("MainPID"); healthErr != nil || now != pid {
			pid, since = now, time.Now()
		} else if time.Since(since) >= minHealthyTime {
			return nil
		}
		if !delay.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
	if healthErr == nil {
		healthErr = errors.New("it keeps restarting")
	}
	unit, restarted := a.Daemon+".service", a.unitProperty("NRestarts") > restarts
	// Read many lines, because a crash prints all goroutine stacks after its cause.
	journal, _ := runWithLockRetry("journalctl", "--no-pager", "--quiet", "--output=cat", "--lines=200000", "--unit="+unit)
	return fmt.Errorf("%s %s is not serving (%w). From its journal:\n%s", a.Daemon, installedVersions(a.Daemon)[a.Daemon], healthErr, journalTail(journal, unit, restarted))
}
