package action

import (
	"context"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/test/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/chaos/internal/testbed"
)

func (r *Runner) powerOff(ctx context.Context, step schedule.Step) error {
	for _, host := range r.hosts(step) {
		if err := r.bed.PowerOff(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runner) powerOn(ctx context.Context, step schedule.Step) error {
	for _, host := range r.hosts(step) {
		if err := r.bed.PowerOn(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

// partition pulls the host's cable, or drops its IP packets from or to the other hosts and their pods. ARP and
// clients on the switch still pass such a filter.
func (r *Runner) partition(ctx context.Context, step schedule.Step) error {
	if step.Argument == "cable" {
		return r.bed.Cut(ctx, step.Host)
	}
	client := r.bed.Net + ".1"
	var chains []string
	if step.Argument != "outbound" {
		chains = append(chains, "chain inbound { type filter hook prerouting priority -500; iifname eth0 ip saddr != "+client+" drop; }")
	}
	if step.Argument != "inbound" {
		chains = append(chains, "chain outbound { type filter hook postrouting priority 500; oifname eth0 ip daddr != "+client+" drop; }")
	}
	return r.bed.Shell(ctx, step.Host, "nft -f - <<END\ntable ip chaos {\n"+strings.Join(chains, "\n")+"\n}\nEND")
}

func (r *Runner) healPartition(ctx context.Context, step schedule.Step) error {
	if step.Argument == "cable" {
		return r.bed.Heal(ctx, step.Host)
	}
	return r.bed.Shell(ctx, step.Host, "nft delete table ip chaos")
}

// signal sends a signal to the main process of the step's daemon. It waits for one if the daemon is restarting.
func (r *Runner) signal(ctx context.Context, step schedule.Step, signal string) error {
	return r.bed.RetryShell(ctx, step.Host, fmt.Sprintf("systemctl kill --kill-whom=main --signal=%s %s", signal, step.Argument))
}

// kill needs no healing, because systemd restarts the daemon.
func (r *Runner) kill(ctx context.Context, step schedule.Step) error {
	return r.signal(ctx, step, "KILL")
}

func (r *Runner) pause(ctx context.Context, step schedule.Step) error {
	return r.signal(ctx, step, "STOP")
}

// resume has no effect if systemd's watchdog has already replaced the paused process.
func (r *Runner) resume(ctx context.Context, step schedule.Step) error {
	return r.signal(ctx, step, "CONT")
}

const fillerFile = testbed.StateDir + "/chaos-filler"

// fillDisk allocates all free blocks of the peer's state file system. The blocks are not written, so its sparse image
// does not grow.
func (r *Runner) fillDisk(ctx context.Context, step schedule.Step) error {
	return r.bed.RetryShell(ctx, step.Host, fmt.Sprintf(`mountpoint -q %[1]s
fallocate -l 5G %[2]s || true
[ "$(stat -f -c %%a %[1]s)" -lt 16 ]`, testbed.StateDir, fillerFile))
}

func (r *Runner) freeDisk(ctx context.Context, step schedule.Step) error {
	return r.bed.Shell(ctx, step.Host, "rm "+fillerFile)
}

func (r *Runner) loseSecondLink(ctx context.Context, step schedule.Step) error {
	return r.bed.SetSecondLink(ctx, step.Host, "down")
}

func (r *Runner) restoreSecondLink(ctx context.Context, step schedule.Step) error {
	return r.bed.SetSecondLink(ctx, step.Host, "up")
}
