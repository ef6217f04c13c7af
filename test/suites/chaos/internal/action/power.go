package action

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func (r *Runner) switchOff(ctx context.Context, step schedule.Step) error {
	return r.runPowerCommand(ctx, step, "off")
}

func (r *Runner) switchOn(ctx context.Context, step schedule.Step) error {
	return r.runPowerCommand(ctx, step, "on")
}

func (r *Runner) cyclePower(ctx context.Context, step schedule.Step) error {
	boots := r.driver.Boots(step.Host)
	if err := r.runPowerCommand(ctx, step, "cycle"); err != nil {
		return err
	}
	if r.driver.Boots(step.Host) == boots {
		return fmt.Errorf("controld node power cycle succeeded, but host %d did not boot", step.Host)
	}
	return nil
}

// runPowerCommand runs `controld node power` without a drain, and compares its result with the host's real state.
func (r *Runner) runPowerCommand(ctx context.Context, step schedule.Step, verb string) error {
	command := "controld node power " + verb + " " + r.driver.Host(step.Host)
	if verb != "on" {
		command += fmt.Sprintf(" --force --hard=%t", step.Argument == "hard")
	}
	if _, err := r.driver.RetryOnPeers(ctx, command); err != nil {
		return err
	}
	if r.driver.IsOn(step.Host) != (verb != "off") {
		return fmt.Errorf("%s succeeded, but the host has the opposite power state", command)
	}
	return nil
}
