package action

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// powerSiteOff waits for a healthy cluster first, because a host that counts as down is not started at power-on.
func (r *Runner) powerSiteOff(ctx context.Context, step schedule.Step) error {
	if err := driver.Retry(ctx, r.driver.CheckDaemonsHealthy); err != nil {
		return err
	}
	if err := r.driver.Shell(ctx, step.Host, "controld poweroff --yes --deadline 4m"); err != nil {
		return err
	}
	for _, host := range r.driver.AllHosts() {
		if err := r.driver.AwaitOff(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

// powerSiteOn begins with the host after the step's, and leaves the first worker to the cluster and its BMC.
func (r *Runner) powerSiteOn(ctx context.Context, step schedule.Step) error {
	for i := range r.driver.Hosts() {
		if host := (step.Host+i)%r.driver.Hosts() + 1; host != r.driver.Peers+1 {
			if err := r.driver.PowerOn(ctx, host); err != nil {
				return err
			}
		}
	}
	return driver.Retry(ctx, r.driver.CheckDaemonsHealthy)
}

// A host's last octet is its number plus one of these offsets.
const usualAddressOffset, movedAddressOffset = 10, 100

func (r *Runner) movePeer(ctx context.Context, step schedule.Step) error {
	return r.readdressPeer(ctx, step, movedAddressOffset)
}

func (r *Runner) movePeerBack(ctx context.Context, step schedule.Step) error {
	return r.readdressPeer(ctx, step, usualAddressOffset)
}

// readdressPeer changes a peer's address. A planned step runs the command only before the change, and any other step
// only afterwards.
func (r *Runner) readdressPeer(ctx context.Context, step schedule.Step, offset int) error {
	if err := r.driver.AwaitPeers(ctx); err != nil {
		return err
	}
	address := fmt.Sprintf("%s.%d", r.driver.Net, offset+step.Host)
	command := "controld readdress " + r.driver.Addr(step.Host) + "=" + address
	first := func() error { return r.driver.SetAddress(ctx, step.Host, address) }
	second := func() error { return r.driver.RetryShell(ctx, step.Host, command) }
	if step.Argument == "planned" {
		first, second = second, first
	}
	if err := first(); err != nil {
		return err
	}
	if err := second(); err != nil {
		return err
	}
	return r.awaitReaddress(ctx, step)
}

// awaitReaddress waits until the peer serves at its current address, and reports that the change is complete.
func (r *Runner) awaitReaddress(ctx context.Context, step schedule.Step) error {
	if err := r.driver.AwaitNodeAddress(ctx, step.Host); err != nil {
		return err
	}
	return driver.Retry(ctx, func(ctx context.Context) error {
		return r.driver.Shell(ctx, step.Host, `controld readdress -o json | tee /dev/stderr | grep '"phase": *"Complete"'`)
	})
}

// plannedNet is the subnet of a move that is called off. Like the fleet's other subnets, it exists only on the switch.
const plannedNet = "172.31.190"

// movePeerEarly plans a move of the whole site, and lets one peer move before the others.
func (r *Runner) movePeerEarly(ctx context.Context, step schedule.Step) error {
	if err := r.driver.AwaitPeers(ctx); err != nil {
		return err
	}
	if err := r.driver.RetryShell(ctx, step.Host, "controld readdress "+r.driver.Net+".0/24="+plannedNet+".0/24"); err != nil {
		return err
	}
	address := fmt.Sprintf("%s.%d", plannedNet, usualAddressOffset+step.Host)
	if err := r.driver.SetAddress(ctx, step.Host, address); err != nil {
		return err
	}
	return driver.Retry(ctx, func(ctx context.Context) error {
		return r.driver.Shell(ctx, step.Host, "timeout 20 controld status | tee /dev/stderr | grep -F '("+address+")'")
	})
}

// cancelMove gives the peer its usual address again, and cancels the move on another peer.
func (r *Runner) cancelMove(ctx context.Context, step schedule.Step) error {
	if err := r.driver.SetAddress(ctx, step.Host, fmt.Sprintf("%s.%d", r.driver.Net, usualAddressOffset+step.Host)); err != nil {
		return err
	}
	if err := r.driver.RetryShell(ctx, r.remainingPeer(step), "controld readdress --cancel"); err != nil {
		return err
	}
	return r.awaitReaddress(ctx, step)
}
