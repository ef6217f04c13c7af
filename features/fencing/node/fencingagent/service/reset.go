package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/freezer"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
)

// podWithSharedStorage names a fenced pod that uses storage on another host, if any, and reports whether it is cut off.
func podWithSharedStorage(runtimeDir string) (name string, blocked bool) {
	fenced, blocked := fencingagent.SavedState(runtimeDir, bootTime())
	for _, pod := range fenced {
		if len(pod.Storage) > 0 || pod.UnknownStorage {
			return cmp.Or(pod.Name, pod.UID), blocked
		}
	}
	return "", false
}

// CheckReset fails if a reset would flush stale data to a volume that another node may be using. The later steps repeat
// the check, because the lease can expire at any time.
func CheckReset(runtimeDir string) error {
	if pod, blocked := podWithSharedStorage(runtimeDir); blocked {
		return fmt.Errorf("this node's fencing lease has expired, and pod %s may have unwritten data for a volume that another node now uses: "+
			"discard that data with `systemctl reboot --force --force`, and then run `noded reset` again", pod)
	}
	return nil
}

// PrepareReset thaws the pods of an expired lease so that they can be stopped. The packet filter stays closed. An agent
// with a valid lease keeps running, because the pods need their storage until it is unmounted.
func PrepareReset(ctx context.Context, runtimeDir string) error {
	fenced, blocked := fencingagent.SavedState(runtimeDir, bootTime())
	if !blocked {
		return nil
	}
	if err := CheckReset(runtimeDir); err != nil {
		return err
	}
	if err := stopUnit(ctx, runtimeDir); err != nil {
		return err
	}
	thawed := map[string]bool{}
	for _, pod := range fenced {
		if pod.Cgroup != "" {
			thawed[pod.Cgroup] = false
		}
	}
	return freezer.New(freezer.Root).Apply(thawed)
}

// Reset stops the agent, which releases the lease if it can, and removes the packet filter and the runtime directory.
// The pods must have stopped.
func Reset(ctx context.Context, runtimeDir string) error {
	if err := CheckReset(runtimeDir); err != nil {
		return err
	}
	if err := stopUnit(ctx, runtimeDir); err != nil {
		return err
	}
	filter, err := packetfilter.New()
	if err != nil {
		return err
	}
	return errors.Join(filter.Remove(), filter.Close(), os.RemoveAll(runtimeDir))
}

func stopUnit(ctx context.Context, runtimeDir string) error {
	if _, err := os.Stat(runtimeDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// The lock shows whether the agent has stopped, also on a host where the unit is missing.
	output, _ := exec.CommandContext(ctx, "systemctl", "stop", agentapi.Unit).CombinedOutput()
	_ = exec.CommandContext(ctx, "systemctl", "reset-failed", agentapi.Unit).Run() // It fails if the unit has not failed.
	lock, err := lockDir(runtimeDir)
	if err != nil {
		return fmt.Errorf("stop %s: %s: %w", agentapi.Unit, bytes.TrimSpace(output), err)
	}
	return errors.Join(watchdog.New(watchdog.None, runtimeDir).Stop(), lock.Close())
}
