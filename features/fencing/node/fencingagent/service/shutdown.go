package service

import (
	"context"
	"log/slog"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent"
)

// HostState says whether the host is shutting down.
type HostState int

// The states of a host. StateUnknown means that systemd does not answer.
const (
	StateUnknown HostState = iota
	StateRunning
	StateRebooting
	StatePoweringOff
)

// Host is the machine that the agent runs on.
type Host interface {
	State(context.Context) HostState
	// Flush returns nil if no pod's network volume is mounted or has unwritten data.
	Flush(context.Context) error
	// Reset ends the boot without writing to blocked storage. It returns only if it has failed.
	Reset(ctx context.Context, powerOff bool) error
}

// leaseHolder is implemented by fencingagent.Agent.
type leaseHolder interface {
	Status() agentapi.Status
	Release(context.Context)
}

// prepareExit returns nil when the agent may exit. The agent must keep running meanwhile.
//
// A shutdown removes the packet filter after the agent has gone, for example through nftables.service, and then writes
// all caches. If the cluster may replace a pod that has unwritten data, the boot must therefore end before the agent does.
func prepareExit(ctx context.Context, agent leaseHolder, host Host, runtimeDir string, log *slog.Logger) error {
	pod, _ := podWithSharedStorage(runtimeDir)
	state := StateRunning
	if pod != "" || agent.Status().FencedPods > 0 {
		state = host.State(ctx)
	}
	shuttingDown := state == StateRebooting || state == StatePoweringOff
	// If a shutdown has left pods behind, the armed lease lets the cluster start them elsewhere.
	if shuttingDown && (pod == "" || !agent.Status().Blocked && host.Flush(ctx) == nil && !agent.Status().Blocked) {
		return nil
	}
	releaseCtx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	agent.Release(releaseCtx)

	status := agent.Status()
	mayBeReplaced := shuttingDown && status.Armed || state != StateRunning && status.Blocked
	if pod == "" || !mayBeReplaced {
		return nil
	}
	log.Error("ending the boot at once, because a shutdown could write stale data to a volume that another node uses", "pod", pod)
	return host.Reset(ctx, state == StatePoweringOff)
}

// killFrozenPodsAtShutdown spares systemd its wait for processes that cannot react to a signal. The agent must have
// stopped, because it would freeze them again.
func killFrozenPodsAtShutdown(ctx context.Context, host Host, runtimeDir string, kill func(cgroup string) error, log *slog.Logger) {
	pods, blocked := fencingagent.SavedState(runtimeDir, bootTime())
	if shared, _ := podWithSharedStorage(runtimeDir); !blocked || len(pods) == 0 || shared != "" { // An exit would flush stale data.
		return
	}
	if state := host.State(ctx); state != StateRebooting && state != StatePoweringOff {
		return
	}
	for _, pod := range pods {
		if pod.Cgroup == "" {
			continue
		}
		if err := kill(pod.Cgroup); err != nil {
			log.Warn("cannot kill a frozen pod, which delays the shutdown", "pod", pod.Name, "err", err)
		}
	}
}
