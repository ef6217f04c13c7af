package peer

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	supplypeer "github.com/tripod-cluster/tripod/features/supply/peer"
	timesyncpeer "github.com/tripod-cluster/tripod/features/timesync/peer"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// desiredStateProvider provides each host's upgrade agent with its desired state. The parts that all hosts share are computed once
// per change.
type desiredStateProvider struct {
	supply   *supplypeer.Server
	time     timesyncpeer.Service
	upgrades *upgrade.Coordinator
	raft     *raftfsm.Node

	mu          sync.Mutex
	sharedState upkeepapi.DesiredState
	peerApt     *upkeepapi.Apt // replaces common.Apt for this peer's own host; never sent to other hosts
	plan        upgrade.Plan
	initialized bool                     // whether update has succeeded at least once
	changed     map[string]chan struct{} // by host; closed by the next update that may affect the host
}

func (d *desiredStateProvider) refreshDesiredState() error {
	c, err := d.supply.Supply.Catalog()
	if err != nil {
		return err
	}
	plan, err := d.upgrades.Plan()
	if err != nil {
		return err
	}
	common := upkeepapi.DesiredState{Images: c.Images > 0, Upgrading: plan.Open()}
	var timeErr error // It must not hold back an upgrade.
	common.Time, timeErr = d.time.NodeSettings()
	var peerApt *upkeepapi.Apt
	if c.Packages > 0 {
		if common.Apt, err = d.supply.AptSettings(); err != nil {
			return err
		}
		if peerApt, err = d.supply.WithPeerPassword(*common.Apt); err != nil {
			return err
		}
	}
	d.setDesiredState(common, peerApt, plan)
	return timeErr
}

// setDesiredState wakes only the hosts that a change may affect. An upgrade has several steps for each host, so waking all
// hosts at each step would be quadratic.
func (d *desiredStateProvider) setDesiredState(common upkeepapi.DesiredState, peerApt *upkeepapi.Apt, plan upgrade.Plan) {
	d.mu.Lock()
	defer d.mu.Unlock()
	allHaveTasks := d.plan.Stage == upgrade.Preflight || plan.Stage == upgrade.Preflight
	if !d.initialized || !reflect.DeepEqual(d.sharedState, common) || !reflect.DeepEqual(d.peerApt, peerApt) || allHaveTasks && !reflect.DeepEqual(d.plan, plan) {
		for _, changed := range d.changed {
			close(changed)
		}
		clear(d.changed)
	}
	for _, p := range []upgrade.Plan{d.plan, plan} {
		if h, ok := p.Current(); ok && d.changed[h.String()] != nil {
			close(d.changed[h.String()])
			delete(d.changed, h.String())
		}
	}
	d.sharedState, d.peerApt, d.plan, d.initialized = common, peerApt, plan, true
}

// changeSignal returns a channel that is closed when the host's desired state may have changed. The caller holds d.mu.
func (d *desiredStateProvider) changeSignal(h upgrade.Host) <-chan struct{} {
	if d.changed == nil {
		d.changed = map[string]chan struct{}{}
	}
	if d.changed[h.String()] == nil {
		d.changed[h.String()] = make(chan struct{})
	}
	return d.changed[h.String()]
}

// waitForChange waits until the desired state of host h has a tag other than after, and returns it.
func (d *desiredStateProvider) waitForChange(ctx context.Context, h upgrade.Host, after string) (upkeepapi.DesiredState, error) {
	for {
		d.mu.Lock()
		state, known, changed := d.sharedState, d.initialized, d.changeSignal(h)
		if h.Role == upgrade.Peer {
			state.Apt = d.peerApt
		}
		state.Order = d.plan.OrderFor(h.Role, h.Name)
		d.mu.Unlock()
		b, err := json.Marshal(state)
		if state.Tag = fmt.Sprintf("%.12x", sha256.Sum256(b)); err != nil || known && state.Tag != after {
			return state, err
		}
		select {
		case <-ctx.Done():
			return upkeepapi.DesiredState{}, fmt.Errorf("the peer has ended the request: %w", context.Cause(ctx))
		case <-changed:
		}
	}
}

// waitForConfirmedChange is like waitForChange, but confirms any upgrade task with a linearizable read,
// so that a lagging peer never hands out
// an obsolete task.
func (d *desiredStateProvider) waitForConfirmedChange(ctx context.Context, h upgrade.Host, after string) (upkeepapi.DesiredState, error) {
	for {
		state, err := d.waitForChange(ctx, h, after)
		if err != nil || state.Order == nil {
			return state, err
		}
		readCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		err = d.raft.ReadIndex(readCtx)
		cancel()
		if err != nil {
			return state, err
		}
		plan, err := d.upgrades.Plan()
		if o := plan.OrderFor(h.Role, h.Name); err != nil || o != nil && o.ID == state.Order.ID {
			return state, err
		}
		after = state.Tag
	}
}

// serveDesiredState waits for the calling node's desired state.
func (d *desiredStateProvider) serveDesiredState(ctx context.Context, q peerapi.DesiredStateQuery) (upkeepapi.DesiredState, error) {
	return d.waitForConfirmedChange(ctx, upgrade.Host{Role: upgrade.Node, Name: hostapi.CallingNode(ctx)}, q.After)
}

func (d *desiredStateProvider) storeNodeReport(ctx context.Context, report upkeepapi.Report) error {
	return d.upgrades.StoreReport(ctx, upgrade.Host{Role: upgrade.Node, Name: hostapi.CallingNode(ctx)}, report)
}
