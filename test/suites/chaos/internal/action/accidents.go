package action

import (
	"context"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func (r *Runner) powerOff(ctx context.Context, step schedule.Step) error {
	for _, host := range r.targetHosts(step) {
		if err := r.driver.PowerOff(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runner) powerOn(ctx context.Context, step schedule.Step) error {
	for _, host := range r.targetHosts(step) {
		if err := r.driver.PowerOn(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

// partitionHost pulls the host's cable, or drops its IP packets from or to the other hosts and their pods. ARP and
// clients on the switch still pass such a filter.
func (r *Runner) partitionHost(ctx context.Context, step schedule.Step) error {
	if step.Argument == "cable" {
		return r.driver.Cut(ctx, step.Host)
	}
	client := r.driver.Net + ".1"
	var chains []string
	if step.Argument != "outbound" {
		chains = append(chains, "chain inbound { type filter hook prerouting priority -500; iifname eth0 ip saddr != "+client+" drop; }")
	}
	if step.Argument != "inbound" {
		chains = append(chains, "chain outbound { type filter hook postrouting priority 500; oifname eth0 ip daddr != "+client+" drop; }")
	}
	return r.driver.Shell(ctx, step.Host, "nft -f - <<END\ntable ip chaos {\n"+strings.Join(chains, "\n")+"\n}\nEND")
}

func (r *Runner) healPartition(ctx context.Context, step schedule.Step) error {
	if step.Argument == "cable" {
		return r.driver.Heal(ctx, step.Host)
	}
	return r.driver.Shell(ctx, step.Host, "nft delete table ip chaos")
}

// signalDaemon sends a signal to the main process of the step's daemon. It waits for one if the daemon is restarting.
func (r *Runner) signalDaemon(ctx context.Context, step schedule.Step, signal string) error {
	return r.driver.RetryShell(ctx, step.Host, fmt.Sprintf("systemctl kill --kill-whom=main --signal=%s %s", signal, step.Argument))
}

// killDaemon needs no healing, because systemd restarts the daemon.
func (r *Runner) killDaemon(ctx context.Context, step schedule.Step) error {
	return r.signalDaemon(ctx, step, "KILL")
}

func (r *Runner) pauseDaemon(ctx context.Context, step schedule.Step) error {
	return r.signalDaemon(ctx, step, "STOP")
}

// resumeDaemon has no effect if systemd's watchdog has already replaced the paused process.
func (r *Runner) resumeDaemon(ctx context.Context, step schedule.Step) error {
	return r.signalDaemon(ctx, step, "CONT")
}

const diskFillerPath = driver.StateDir + "/chaos-filler"

// fillDisk allocates all free blocks of the peer's state file system. The blocks are not written, so its sparse image
// does not grow.
func (r *Runner) fillDisk(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryShell(ctx, step.Host, fmt.Sprintf(`mountpoint -q %[1]s
fallocate -l 5G %[2]s || true
[ "$(stat -f -c %%a %[1]s)" -lt 16 ]`, driver.StateDir, diskFillerPath))
}

func (r *Runner) freeDisk(ctx context.Context, step schedule.Step) error {
	return r.driver.Shell(ctx, step.Host, "rm "+diskFillerPath)
}

func (r *Runner) loseSecondLink(ctx context.Context, step schedule.Step) error {
	return r.driver.SetSecondLink(ctx, step.Host, "down")
}

func (r *Runner) restoreSecondLink(ctx context.Context, step schedule.Step) error {
	return r.driver.SetSecondLink(ctx, step.Host, "up")
}
