package service

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

const systemctlTimeout = 10 * time.Second

// SystemdHost is the real Host. Tests must not call its Reset.
type SystemdHost struct{}

// State implements Host.
func (SystemdHost) State(ctx context.Context) HostState {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	return readHostState(func(args ...string) string {
		out, _ := exec.CommandContext(ctx, "systemctl", args...).Output() // is-system-running fails for most states.
		return string(out)
	})
}

func readHostState(systemctl func(args ...string) string) HostState {
	switch strings.TrimSpace(systemctl("is-system-running")) {
	case "", "unknown":
		return StateUnknown
	case "stopping":
		jobs := strings.Fields(systemctl("list-jobs", "--full", "--no-legend"))
		if slices.Contains(jobs, "poweroff.target") || slices.Contains(jobs, "halt.target") {
			return StatePoweringOff
		}
		return StateRebooting
	}
	return StateRunning
}

// Flush implements Host.
func (SystemdHost) Flush(ctx context.Context) error { return discard.FlushUnmounted(ctx) }

// Reset implements Host.
func (SystemdHost) Reset(ctx context.Context, powerOff bool) error {
	return resetCalls{sync: discard.SyncReachable, powerOff: discard.PowerOff, reboot: discard.Reboot}.reset(ctx, powerOff)
}

// resetCalls are the steps of a reset that a test must replace.
type resetCalls struct {
	sync             func(context.Context) error
	powerOff, reboot func() error
}

func (c resetCalls) reset(ctx context.Context, powerOff bool) error {
	syncErr := c.sync(ctx) // It fails for the blocked volumes.
	if powerOff {
		upsErr := cutUPSOutlets(ctx) // The host must power off even if this fails.
		return errors.Join(c.powerOff(), syncErr, upsErr)
	}
	return errors.Join(c.reboot(), syncErr)
}
