package power

import (
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
)

const (
	// startTimeout is how long a request may be pending. maxRequestAge also counts time in which the cluster was down.
	startTimeout  = 2 * time.Minute
	maxRequestAge = 15 * time.Minute
	// switchTimeout is how long a BMC may take to cut or restore the power. iDRAC can refuse a power-on for a minute.
	switchTimeout   = 2 * time.Minute
	shutdownTimeout = 10 * time.Minute
	// wakeTimeout includes the boot, because only the Node shows that Wake-on-LAN has worked.
	wakeTimeout = 15 * time.Minute
	// transitionTimeout is how long a power cut waits for a transition to end. OpenBMC drops commands during one.
	transitionTimeout = 20 * time.Second
)

// observation is everything that the next step of a request depends on.
type observation struct {
	power                machine.PowerState
	readErr, identityErr error
	hasBMC               bool
	// foreign is set if the request was restored or copied, and rebooted if the host has booted since it was made.
	foreign, rebooted bool
	// inPhase is the cluster's running time in the current phase, and wallAge the age of the request by the wall clock.
	inPhase, wallAge time.Duration
}

// step is the next phase of a request, and the command, if any, to send once that phase is stored.
type step struct {
	phase   machine.Phase
	command bmc.Command
	message string
}

func failure(format string, args ...any) step {
	return step{phase: machine.Failed, message: fmt.Sprintf(format, args...)}
}

// isPermanent reports whether an error lasts until the operator acts. bmc.ErrRejected may not, because a BMC that is
// starting rejects valid requests. It ends a request only before the first command, so that no host is left off.
func isPermanent(err error) bool {
	return errors.Is(err, bmc.ErrLogin) || errors.Is(err, bmc.ErrUntrusted) ||
		errors.Is(err, errNoPassword) || errors.Is(err, errNoMethod) || errors.Is(err, errWrongHost)
}

// nextStep advances an active request.
func nextStep(r *machine.Request, o observation) step {
	switch {
	case o.foreign:
		return failure("the request was canceled, because it was restored from a snapshot or copied: repeat it if it is still needed")
	case isPermanent(o.readErr), errors.Is(o.readErr, bmc.ErrRejected) && (r.Phase == machine.Pending || !o.hasBMC):
		return failure("%v", o.readErr)
	case r.Phase == machine.Pending:
		return startStep(r, o)
	case r.Phase == machine.PoweringOff:
		return awaitOffStep(r, o)
	}
	return powerOnStep(r, o)
}

func startStep(r *machine.Request, o observation) step {
	switch {
	case o.inPhase > startTimeout || o.wallAge > maxRequestAge:
		return timeoutStep(r, "the request expired before it could be started")
	case r.Action == machine.ActionOn:
		return powerOnStep(r, o)
	case o.rebooted:
		return failure("the host has booted since the request was made, so it stays on: repeat the request if it is still needed")
	case o.identityErr != nil:
		return failure("%v", o.identityErr)
	case o.power == machine.PowerOff:
		return reachedOffStep(r)
	case r.Hard && (o.power == machine.PowerOn || o.power == machine.PowerChanging && o.inPhase > transitionTimeout):
		return step{phase: machine.PoweringOff, command: bmc.ForceOff}
	case o.power == machine.PowerOn:
		return step{phase: machine.PoweringOff, command: bmc.Shutdown}
	case !o.hasBMC:
		return failure("the node is unreachable, and without a BMC only noded can shut the host down: use its power button")
	}
	return waitStep(r.Phase, r, o)
}

// awaitOffStep never repeats the command: a host that is on may have been off and been switched on by hand meanwhile.
func awaitOffStep(r *machine.Request, o observation) step {
	switch {
	case o.power == machine.PowerOff && o.identityErr == nil:
		return reachedOffStep(r)
	case o.rebooted && r.Action == machine.ActionOff:
		return failure("the host has booted again, so it stays on")
	case o.rebooted, r.Action == machine.ActionOn && o.inPhase > shutdownTimeout:
		return step{phase: machine.PoweringOn}
	case r.Hard && o.inPhase > switchTimeout:
		return timeoutStep(r, "the BMC has not reported the host as off: check its event log, and repeat the request")
	case o.inPhase > shutdownTimeout:
		return timeoutStep(r, "the host has not shut down: check its console, or cut the power with --hard")
	}
	return waitStep(r.Phase, r, o)
}

func reachedOffStep(r *machine.Request) step {
	if r.Action == machine.ActionOff {
		return step{phase: machine.Succeeded}
	}
	return step{phase: machine.PoweringOn, command: bmc.On}
}

// powerOnStep repeats the command until the host is on, which is harmless.
func powerOnStep(r *machine.Request, o observation) step {
	switch {
	case o.power == machine.PowerOn:
		return step{phase: machine.Succeeded}
	case o.hasBMC && o.inPhase > switchTimeout:
		return timeoutStep(r, "the BMC has not reported the host as on: check its event log and the power supply")
	case o.inPhase > wakeTimeout:
		return timeoutStep(r, "the node has not come up: check that the host's firmware enables Wake-on-LAN, and that the broadcast reaches it")
	case o.readErr != nil || o.power == machine.PowerChanging:
		return waitStep(machine.PoweringOn, r, o)
	}
	return step{phase: machine.PoweringOn, command: bmc.On, message: r.Message}
}

func waitStep(phase machine.Phase, r *machine.Request, o observation) step {
	if o.readErr != nil {
		return step{phase: phase, message: o.readErr.Error()}
	}
	return step{phase: phase, message: r.Message}
}

func timeoutStep(r *machine.Request, text string) step {
	if r.Message != "" {
		return failure("%s; the last error was: %s", text, r.Message)
	}
	return failure("%s", text)
}

// stepAfterSendError returns the state of a request whose command returned an error.
func stepAfterSendError(sent step, err error) step {
	switch {
	case isPermanent(err), errors.Is(err, bmc.ErrRejected) && sent.command != bmc.On:
		return failure("%v", err)
	case errors.Is(err, bmc.ErrBusy) && sent.phase == machine.PoweringOff:
		return step{phase: machine.Pending, message: err.Error()}
	}
	return step{phase: sent.phase, message: err.Error()}
}

// isOutdated reports whether the power has changed again since a request succeeded.
func isOutdated(r *machine.Request, o observation) bool {
	if r.Action == machine.ActionOff {
		return o.rebooted && o.power != machine.PowerOff || o.power == machine.PowerOn && o.identityErr == nil
	}
	return o.power == machine.PowerOff && o.identityErr == nil
}

// describe returns the reason for a Machine's status.
func describe(r *machine.Request) string {
	switch {
	case r == nil:
		return ""
	case r.Outdated:
		return "the power was last switched outside the cluster"
	case r.Active():
		return r.String() + " is in progress"
	case r.Phase == machine.Failed:
		return r.String() + " failed: " + r.Message
	}
	return r.String()
}
