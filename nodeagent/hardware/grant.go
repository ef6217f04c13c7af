package hardware

import (
	"context"
	"errors"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/deviceplugins"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// reasonWaits is that of the event of a pod that waits here.
const reasonWaits = "FailedAllocation"

// Prepare grants a new pod all that it wants, or nothing. One that has run is offered CPUs and memory that it lacks, as
// after a change of the policy.
func (p *Part) Prepare(ctx context.Context, pod *v1.Pod) error {
	if err := p.renew(ctx, pod.UID); err != nil {
		return err
	}
	if !hasRun(pod) {
		return p.grant(ctx, pod, true, true)
	}
	if err := p.grant(ctx, pod, true, false); err != nil && ctx.Err() == nil {
		p.setWaiting(pod.UID, false)
		p.cfg.Warn(pod, "NotEnforced", "The pod ran before this node's policy or hardware changed, and goes on without CPUs or memory of its own: "+err.Error())
	}
	return ctx.Err()
}

func (p *Part) setWaiting(uid types.UID, waits bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if waits {
		p.waiting[uid] = true
	} else {
		delete(p.waiting, uid)
	}
}

// grant adds what the pod lacks to its record. Its error is a *parts.Failure or a *parts.Refusal.
func (p *Part) grant(ctx context.Context, pod *v1.Pod, cpusAndMemory, devices bool) error {
	r := p.record(pod.UID)
	wants := p.lacking(pod, r, cpusAndMemory, devices)
	if wants == nil {
		return nil
	}
	select {
	case p.deciding <- struct{}{}:
		defer func() { <-p.deciding }()
	case <-ctx.Done():
		return waits(ctx.Err())
	}
	p.setWaiting(pod.UID, true) // before the look, so that no change is missed
	plugins := map[string]deviceplugins.Plugin{}
	req := placement.Request{Wants: wants, Stock: map[string]placement.Stock{}}
	for _, w := range wants {
		for name := range w.Devices {
			plugin, err := p.cfg.Plugins.Get(name)
			if err != nil {
				return obstacle(err)
			}
			plugins[name], req.Stock[name] = plugin, plugin.Stock(ctx)
		}
	}
	grants, err := p.plan(pod.UID, req)
	if err != nil {
		return err
	}
	answers, err := p.allocate(ctx, grants, plugins)
	if err != nil {
		return obstacle(err)
	}
	if err := p.keep(pod.UID, r.with(grants, answers)); err != nil {
		return waits(err)
	}
	p.setWaiting(pod.UID, false)
	return nil
}

func waits(err error) error { return &parts.Failure{Reason: reasonWaits, Err: err} }

// obstacle fails the pod, unless a plugin is away.
func obstacle(err error) error {
	if errors.Is(err, deviceplugins.ErrAway) {
		return waits(err)
	}
	o := &parts.Refusal{Reason: placement.ReasonUnexpected, Err: err}
	if r := (*placement.Refusal)(nil); errors.As(err, &r) {
		o.Reason = r.Reason
	}
	return o
}

// plan has a pod wait for what is held by pods that end: the scheduler counts that as free before their last process is gone.
func (p *Part) plan(uid types.UID, req placement.Request) ([]placement.Grant, error) {
	p.mu.Lock()
	others := maps.Clone(p.records)
	p.mu.Unlock()
	delete(others, uid)
	for _, r := range others {
		req.Others = append(req.Others, r.Grants)
	}
	grants, err := p.cfg.Host.Plan(req)
	if err == nil {
		return grants, nil
	}
	if r := (*placement.Refusal)(nil); !errors.As(err, &r) {
		return nil, obstacle(err)
	}
	req.Others = nil
	for _, pod := range p.cfg.Pods() {
		if pod.DeletionTimestamp == nil {
			req.Others = append(req.Others, others[pod.UID].Grants)
		}
	}
	for name, s := range req.Stock {
		s.Prefer = nil
		req.Stock[name] = s
	}
	if _, later := p.cfg.Host.Plan(req); later != nil {
		return nil, obstacle(err)
	}
	return nil, waits(errors.New("the pod waits for devices, CPUs or memory of pods that are ending"))
}

func (p *Part) allocate(ctx context.Context, grants []placement.Grant, plugins map[string]deviceplugins.Plugin) ([]answer, error) {
	var out []answer
	for _, g := range grants {
		for _, name := range slices.Sorted(maps.Keys(g.Devices)) {
			a, err := p.ask(ctx, plugins[name], g.Container, name, placement.DeviceIDs(g.Devices[name]))
			if err != nil {
				return nil, err
			}
			out = append(out, a)
		}
	}
	return out, nil
}

func (p *Part) ask(ctx context.Context, plugin deviceplugins.Plugin, container, resource string, ids []string) (answer, error) {
	got, err := plugin.Allocate(ctx, ids)
	if err != nil {
		return answer{}, err
	}
	a := answer{Container: container, Resource: resource, PreStart: plugin.WantsPreStart(), Boot: p.cfg.Boot}
	a.Response, err = proto.Marshal(got)
	return a, err
}

// with returns the record with more grants, one for each container, of what it lacked.
func (r record) with(more []placement.Grant, answers []answer) record {
	out := record{Answers: slices.Concat(r.Answers, answers)}
	for _, g := range more {
		had := r.of(g.Container)
		if len(had.CPUs) > 0 {
			g.CPUs = had.CPUs
		}
		if had.Nodes != 0 {
			g.Nodes, g.Memory = had.Nodes, had.Memory
		}
		devices := map[string][]placement.Device{}
		maps.Copy(devices, had.Devices)
		maps.Copy(devices, g.Devices)
		g.Devices = devices
		out.Grants = append(out.Grants, g)
	}
	return out
}
