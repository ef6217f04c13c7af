package poweroff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	requestTimeout = 5 * time.Second
	// unreachableAfter is how long a daemon must have failed before the phases go on without it. It covers a restart.
	unreachableAfter = 5 * time.Second
	pollInterval     = 250 * time.Millisecond
	// requestSpacing limits the rate of requests to nodes, each of which needs a TLS handshake.
	requestSpacing = 2 * time.Millisecond
)

// coordinator copies the local sequence to all other daemons, and releases each phase when they have completed the
// previous one.
type coordinator struct {
	id    string
	local *sitepower.Sequence
	cfg   Config
	hosts []*participant

	mu sync.Mutex // guards the fields of participants and daemons that change
}

// participant is a host and what the coordinator knows about it.
type participant struct {
	host
	daemons []*daemon // without the local peer
	// shutDownByBMC and bmcErr are the result of the fallback for a host on which no daemon takes part.
	shutDownByBMC bool
	bmcErr        error
}

// daemon is a controld or noded.
type daemon struct {
	endpoint     hostclient.Host
	status       sitepower.Status // the latest response
	err          error            // of the latest request
	failingSince time.Time
}

func newCoordinator(id string, local *sitepower.Sequence, hosts []host, cfg Config) *coordinator {
	c := &coordinator{id: id, local: local, cfg: cfg}
	for _, h := range hosts {
		p := &participant{host: h}
		if h.isPeer() && !h.peer.Self {
			p.daemons = append(p.daemons, &daemon{endpoint: *h.peer})
		}
		if h.node != nil {
			p.daemons = append(p.daemons, &daemon{endpoint: hostclient.ForNode(h.node)})
		}
		c.hosts = append(c.hosts, p)
	}
	return c
}

func (c *coordinator) active() bool { return slices.Contains(c.local.Status().IDs, c.id) }

func (c *coordinator) request(phase sitepower.Phase, local sitepower.Status) sitepower.Request {
	return sitepower.Request{IDs: []string{c.id}, Phase: phase, Schedule: local.Schedule}
}

// run returns when the power-off is cancelled or ctx ends.
func (c *coordinator) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	spacing := time.NewTicker(requestSpacing)
	defer spacing.Stop()
	for _, p := range c.hosts {
		for _, d := range p.daemons {
			running.Go(func() { c.follow(ctx, p, d, spacing.C) })
		}
	}
	fallBack := sync.OnceFunc(func() { c.shutDownRemainingHosts(ctx) })
	for delay.Sleep(ctx, pollInterval/2) && c.active() {
		local := c.local.Status()
		if local.Phase >= sitepower.Nodes {
			fallBack()
		}
		if local.Phase < sitepower.Peers && local.Next > local.Phase && c.allCompleted(local.Phase) {
			_ = c.local.Apply(c.request(local.Phase+1, local)) // The schedule is valid, because it is the sequence's own.
		}
	}
}

// follow sends the local state to one daemon whenever that daemon is busy or its state is outdated.
func (c *coordinator) follow(ctx context.Context, p *participant, d *daemon, spacing <-chan time.Time) {
	var knownDeadline time.Time
	for pause := time.Duration(0); delay.Sleep(ctx, pause); pause = pollInterval {
		local := c.local.Status()
		deadline := time.Now().Add(local.Schedule[sitepower.PhaseCount])
		if d.err == nil && d.completed(local.Phase, p) && knownDeadline.Sub(deadline) < time.Second {
			continue
		}
		if !p.isPeer() {
			select {
			case <-ctx.Done():
				return
			case <-spacing:
			}
		}
		if err := c.send(ctx, p, d); err == nil {
			knownDeadline = deadline
		} else if errors.Is(err, hostapi.ErrUnsupported) || d.status.Phase >= sitepower.Nodes && !p.isPeer() {
			return // In the second case the host is off, and must stay on if it is started again.
		}
	}
}

func (c *coordinator) send(ctx context.Context, p *participant, d *daemon) error {
	began, local := time.Now(), c.local.Status()
	if !slices.Contains(local.IDs, c.id) {
		return context.Canceled
	}
	request := c.request(local.Phase, local)
	request.Host.IsPeer = p.isPeer()
	if p.target != nil && p.target.Machine.Spec.WakeOnLAN != nil {
		request.Host.WakeOnLAN = p.target.Machine.Spec.WakeOnLAN.MAC
	}
	status, err := post(ctx, c.cfg, d.endpoint, request)
	if err == nil && !slices.Contains(status.IDs, c.id) {
		err = errors.New("the power-off was cancelled on that host")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		d.status = status
	} else if d.err == nil {
		d.failingSince = began
	}
	d.err = err
	return err
}

func post(ctx context.Context, cfg Config, to hostclient.Host, request sitepower.Request) (status sitepower.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	route := sitepower.NodeRoute
	if to.Role == hostclient.RolePeer {
		route = sitepower.PeerRoute
	}
	return hostapi.Call(ctx, cfg.Target(to), route, request)
}

// completed reports whether a phase need not wait for the daemon. A node has powered off when it no longer responds.
func (d *daemon) completed(phase sitepower.Phase, p *participant) bool {
	switch {
	case d.err != nil && (!p.isUp() || errors.Is(d.err, hostapi.ErrUnsupported) || time.Since(d.failingSince) >= unreachableAfter):
		return true
	case phase >= sitepower.Nodes && !p.isPeer():
		return d.err != nil && d.status.Phase >= sitepower.Nodes
	}
	return d.status.Next > phase
}

func (c *coordinator) allCompleted(phase sitepower.Phase) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(c.hosts, func(p *participant) bool {
		return slices.ContainsFunc(p.daemons, func(d *daemon) bool { return !d.completed(phase, p) })
	})
}

// powersItselfOff reports whether a daemon on the host has received the schedule.
func (p *participant) powersItselfOff() bool {
	return p.isPeer() && p.peer.Self || slices.ContainsFunc(p.daemons, func(d *daemon) bool { return d.status.Active() })
}

// shutDownRemainingHosts uses the Machines of the hosts that are unreachable or run kubelet.
func (c *coordinator) shutDownRemainingHosts(ctx context.Context) {
	control, err := c.cfg.Power()
	if err != nil {
		return // Then no host has a target.
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.hosts {
		if p.powersItselfOff() || p.target == nil || p.isKnownOff() {
			continue
		}
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, bmcTimeout)
			defer cancel()
			err := control.ShutDown(ctx, *p.target)
			c.mu.Lock()
			defer c.mu.Unlock()
			p.shutDownByBMC, p.bmcErr = err == nil, err
		})
	}
}

// problems lists the hosts that may stay on, and the phases that have failed.
func (c *coordinator) problems() (problems []string) {
	for _, problem := range c.local.Status().Problems {
		problems = append(problems, "this peer: "+problem)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.hosts {
		if !p.powersItselfOff() {
			if !p.shutDownByBMC && !p.isKnownOff() {
				cause := cmp.Or(p.bmcErr, p.daemons[0].err, hostapi.ErrUnreachable)
				problems = append(problems, fmt.Sprintf("%s may still be on (%v): run `systemctl poweroff` there", p.name, cause))
			}
			continue
		}
		for _, d := range p.daemons {
			for _, problem := range d.status.Problems {
				problems = append(problems, p.name+": "+problem)
			}
			if d.endpoint.Role == hostclient.RoleNode && d.status.Next < sitepower.Snapshot {
				problems = append(problems, p.name+" has not confirmed that its pods stopped in order")
			} else if !p.isPeer() && d.status.Phase < sitepower.Nodes {
				problems = append(problems, p.name+" did not answer in the nodes phase, and may stay on until the latest start of that phase")
			}
		}
	}
	return problems
}
