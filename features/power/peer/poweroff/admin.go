package poweroff

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	maxListedProblems = 50
	cancelAttempts    = 3
)

var errDrill = errors.New("this host is running a test restore (--alone), which does not control the power of hosts")

// Routes returns the routes of `controld poweroff`, and those that other hosts call.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(sitepower.PeerRoute, m.Sequence.Serve),
		hostapi.Handle(powerapi.PoweroffRoute, m.start),
		hostapi.Handle(powerapi.PoweroffProgressRoute, func(context.Context, hostapi.None) (powerapi.PoweroffProgress, error) {
			return m.progress(), nil
		}),
		hostapi.Handle(powerapi.CancelPoweroffRoute, func(ctx context.Context, _ hostapi.None) (powerapi.PoweroffCancellation, error) {
			// An interrupted cancellation would let some of the hosts power off.
			return m.cancel(context.WithoutCancel(ctx))
		}),
	}
}

func (m *Manager) start(ctx context.Context, request powerapi.PoweroffRequest) (plan powerapi.PoweroffPlan, err error) {
	if m.cfg.Drill {
		return plan, errDrill
	}
	received := time.Now()
	schedule, err := sitepower.NewSchedule(request.Deadline)
	if err != nil {
		return plan, err
	}
	hosts, err := m.inventory(ctx)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return plan, fmt.Errorf("nothing was stopped: %w; use another peer", err)
	}
	if !request.DryRun {
		if err := m.coordinate(schedule.Shifted(-time.Since(received)), hosts); err != nil {
			return plan, err
		}
		schedule = m.Sequence.Status().Schedule // An earlier command may have a shorter deadline.
	}
	pods, err := m.cfg.Pods()
	plan = describePlan(schedule, hosts, pods)
	if err != nil {
		plan.Notes = append(plan.Notes, "this peer cannot list the pods, but the nodes stop them in the same order")
	}
	if request.DryRun {
		plan.Notes = append(plan.Notes, m.probeHosts(ctx, hosts)...)
	}
	// A power-off is not submitted for admission, because a UPS cannot wait.
	if upgrades, _ := m.cfg.Operations.List(ctx, operation.Upgrade); len(upgrades) > 0 && upgrades[0].State == operation.Running {
		plan.Notes = append(plan.Notes, "the upgrade in progress is paused, and continues when the hosts are back; a host that is installing packages finishes that first, even after the deadline")
	}
	return plan, nil
}

// probeHosts returns notes on the running hosts that would not take part.
func (m *Manager) probeHosts(ctx context.Context, hosts []host) (notes []string) {
	var endpoints []hostclient.Host
	for _, h := range hosts {
		if h.isUp() && h.node != nil {
			endpoints = append(endpoints, hostclient.ForNode(h.node))
		} else if h.isUp() && !h.peer.Self {
			endpoints = append(endpoints, *h.peer)
		}
	}
	probe := func(ctx context.Context, h hostclient.Host) (sitepower.Status, error) {
		return post(ctx, m.cfg, h, sitepower.Request{DryRun: true})
	}
	var kubelets, silent []string
	for _, r := range hostclient.FanOut(ctx, endpoints, hostclient.Limits{Concurrency: 256}, probe) {
		if errors.Is(r.Err, hostapi.ErrUnsupported) {
			kubelets = append(kubelets, r.Host.Name)
		} else if r.Err != nil {
			silent = append(silent, r.Host.Name)
		}
	}
	const consequence = ", so their pods will not stop in order, and without a BMC they may stay on: "
	if len(kubelets) > 0 {
		notes = append(notes, "these hosts do not run noded"+consequence+summarize(kubelets))
	}
	if len(silent) > 0 {
		notes = append(notes, "these hosts do not answer"+consequence+summarize(silent))
	}
	return notes
}

// coordinate applies a schedule to the local sequence, and starts a coordinator unless one is running.
func (m *Manager) coordinate(schedule sitepower.Schedule, hosts []host) error {
	m.starting.Lock()
	defer m.starting.Unlock()
	c := m.coordinator.Load()
	running := c != nil && c.active()
	if !running {
		c = newCoordinator(rand.Text(), m.Sequence, hosts, m.cfg)
	}
	if err := m.Sequence.Apply(sitepower.Request{IDs: []string{c.id}, Schedule: schedule}); err != nil || running {
		return err
	}
	m.coordinator.Store(c)
	m.toRun <- c
	return nil
}

func (m *Manager) progress() (progress powerapi.PoweroffProgress) {
	status := m.Sequence.Status()
	if !status.Active() {
		return progress
	}
	for phase := range status.Phase + 1 {
		progress.Phases = append(progress.Phases, phase.String())
	}
	if progress.Done = status.Phase == sitepower.Peers; !progress.Done {
		return progress
	}
	progress.Problems = []string{"controld restarted during the power-off, so the state of the other hosts is unknown"}
	if c := m.coordinator.Load(); c != nil && c.active() {
		progress.Problems = limitProblems(c.problems())
	}
	return progress
}

// cancel also contacts the hosts if this peer knows of no power-off, because one may have missed an earlier cancellation.
func (m *Manager) cancel(ctx context.Context) (result powerapi.PoweroffCancellation, err error) {
	if m.cfg.Drill {
		return result, errDrill
	}
	hosts, err := m.cfg.ListHosts(ctx)
	if err != nil {
		return result, fmt.Errorf("nothing was cancelled: %w; use another peer", err)
	}
	status := m.Sequence.Status()
	result.Found = m.Paused()
	record, _, _ := m.pause.read()
	poweringOn := record.PoweredOn && !status.Active() // Then hosts are expected to be missing.
	request := sitepower.Request{Cancel: true, IDs: status.IDs}
	if err := m.Sequence.Apply(request); err != nil {
		return result, err
	}
	others := cancellationTargets(hosts)
	presumedOff := func(h hostclient.Host, err error) bool {
		return errors.Is(err, hostapi.ErrUnreachable) && (poweringOn || h.Node != nil && machine.OffOnPurpose(h.Node))
	}
	send := func(ctx context.Context, h hostclient.Host) (_ struct{}, err error) {
		for range cancelAttempts {
			if _, err = post(ctx, m.cfg, h, request); !errors.Is(err, hostapi.ErrUnreachable) || presumedOff(h, err) || !delay.Sleep(ctx, time.Second) {
				break
			}
		}
		return struct{}{}, err
	}
	for _, r := range hostclient.FanOut(ctx, others, hostclient.Limits{Concurrency: 256}, send) {
		if r.Err != nil && !presumedOff(r.Host, r.Err) && !errors.Is(r.Err, hostapi.ErrUnsupported) {
			result.Problems = append(result.Problems, fmt.Sprintf("%s %s did not confirm the cancellation (%v): if it is running, repeat this command", r.Host.Role, r.Host.Name, r.Err))
		}
	}
	result.Problems = limitProblems(result.Problems)
	if err := m.pause.end(ctx); err != nil {
		result.Problems = append(result.Problems, fmt.Sprintf("evictions and fencing stay paused (%v): repeat this command when the cluster has a quorum", err))
	}
	return result, nil
}

// cancellationTargets includes the nodes that were switched off on purpose, because one may be running again and have
// joined the power-off. They come last, so that their timeouts do not delay the others.
func cancellationTargets(hosts hostclient.Hosts) []hostclient.Host {
	var running, off []hostclient.Host
	for _, h := range slices.Concat(hosts.Peers, hosts.Nodes) {
		if h.Node != nil && machine.OffOnPurpose(h.Node) {
			off = append(off, h)
		} else if !h.Self {
			running = append(running, h)
		}
	}
	return slices.Concat(running, off)
}

func limitProblems(problems []string) []string {
	if more := len(problems) - maxListedProblems; more > 1 {
		return append(problems[:maxListedProblems], fmt.Sprintf("there are %d more problems", more))
	}
	return problems
}
