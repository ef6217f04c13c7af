package upkeep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	// servesWithin is how long a daemon has after systemd has started it, which waits for a large store to be read.
	servesWithin = 3 * time.Minute
	// steadyFor is how long one process of it must have served.
	steadyFor = 3 * time.Second
	// hopeless is how many ends of it make it no use to wait.
	hopeless = 3
)

func (a Agent) property(name string) int {
	out, _ := run("systemctl", "show", "--value", "--property="+name, a.Daemon+".service") // 0 says enough
	n, _ := strconv.Atoi(strings.TrimSpace(out))
	return n
}

// stale tells whether a process runs a program that has been replaced: the package's restart was cut off, or is forbidden.
func (a Agent) stale(pid int) bool {
	runs, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	is, isErr := os.Stat("/usr/bin/" + a.Daemon)
	return err == nil && isErr == nil && !os.SameFile(runs, is)
}

// awaitDaemon returns when the installed program serves, or with its last words when it does not.
func (a Agent) awaitDaemon(ctx context.Context) error {
	if a.stale(a.property("MainPID")) {
		_, _ = run("systemctl", "restart", a.Daemon+".service") // seen below
	}
	began, restarts := time.Now(), a.property("NRestarts")
	var why error
	for pid, since := 0, began; time.Since(began) < servesWithin && a.property("NRestarts") < restarts+hopeless; {
		asking, cancel := context.WithTimeout(ctx, 10*time.Second)
		why = a.Serves(asking)
		cancel()
		if now := a.property("MainPID"); why != nil || now != pid {
			pid, since = now, time.Now()
		} else if time.Since(since) >= steadyFor {
			return nil
		}
		if !sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
	if why == nil {
		why = errors.New("it ends again and again")
	}
	unit, ended := a.Daemon+".service", a.property("NRestarts") > restarts
	// A crash prints the stacks of all goroutines behind its reason.
	said, _ := run("journalctl", "--no-pager", "--quiet", "--output=cat", "--lines=200000", "--unit="+unit)
	return fmt.Errorf("%s %s does not serve (%w). From its journal:\n%s", a.Daemon, installed(a.Daemon)[a.Daemon], why, lastWords(said, unit, ended))
}
