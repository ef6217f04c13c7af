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

// reasonFailedAllocation is the event reason for a pod that is waiting for an allocation.
const reasonFailedAllocation = "FailedAllocation"

// Prepare allocates all exclusive resources of a new pod, or none. For a pod that has already run, it tries to add
// missing CPUs and memory, for example after a policy change.
func (p *Part) Prepare(ctx context.Context, pod *v1.Pod) error {
	if err := p.reallocateAfterReboot(ctx, pod.UID); err != nil {
		return err
	}
	if !anyContainerCreated(pod) {
		return p.allocateMissingResources(ctx, pod, true, true)
	}
	if err := p.allocateMissingResources(ctx, pod, true, false); err != nil && ctx.Err() == nil {
		p.setWaitingForAllocation(pod.UID, false)
		p.cfg.Warn(pod, "NotEnforced", "The pod started before this node's policy or hardware changed, and keeps running without exclusive CPUs or memory: "+err.Error())
	}
	return ctx.Err()
}

func (p *Part) setWaitingForAllocation(uid types.UID, waiting bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if waiting {
		p.podsWaitingForAllocation[uid] = true
	} else {
		delete(p.podsWaitingForAllocation, uid)
	}
}

// allocateMissingResources allocates the pod's missing resources and adds them to its record. The error is a *parts.Failure or a
// *parts.Refusal.
func (p *Part) allocateMissingResources(ctx context.Context, pod *v1.Pod, cpusAndMemory, devices bool) error {
	r := p.recordForPod(pod.UID)
	wants := p.unallocatedRequests(pod, r, cpusAndMemory, devices)
	if wants == nil {
		return nil
	}
	select {
	case p.allocationLock <- struct{}{}:
		defer func() { <-p.allocationLock }()
	case <-ctx.Done():
		return retryableError(ctx.Err())
	}
	p.setWaitingForAllocation(pod.UID, true) // set before checking, so that no change is missed
	plugins := map[string]deviceplugins.Plugin{}
	req := placement.Request{Wants: wants, Stock: map[string]placement.DeviceInventory{}}
	for _, w := range wants {
		for name := range w.Devices {
			plugin, err := p.cfg.Plugins.Get(name)
			if err != nil {
				return admissionError(err)
			}
			plugins[name], req.Stock[name] = plugin, plugin.Stock(ctx)
		}
	}
	grants, err := p.planAllocation(pod.UID, req)
	if err != nil {
		return err
	}
	answers, err := p.allocateDevices(ctx, grants, plugins)
	if err != nil {
		return admissionError(err)
	}
	if err := p.saveRecord(pod.UID, r.merge(grants, answers)); err != nil {
		return retryableError(err)
	}
	p.setWaitingForAllocation(pod.UID, false)
	return nil
}

func retryableError(err error) error { return &parts.Failure{Reason: reasonFailedAllocation, Err: err} }

// admissionError returns an error that rejects the pod, or a retryable one if a plugin is disconnected.
func admissionError(err error) error {
	if errors.Is(err, deviceplugins.ErrDisconnected) {
		return retryableError(err)
	}
	o := &parts.Refusal{Reason: placement.ReasonUnexpected, Err: err}
	if r := (*placement.AdmissionError)(nil); errors.As(err, &r) {
		o.Reason = r.Reason
	}
	return o
}

// planAllocation computes the pod's allocation. The pod waits instead of failing if it needs resources of terminating pods, which
// the scheduler counts as free before their last process exits.
func (p *Part) planAllocation(uid types.UID, req placement.Request) ([]placement.Grant, error) {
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
	if r := (*placement.AdmissionError)(nil); !errors.As(err, &r) {
		return nil, admissionError(err)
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
	if _, laterErr := p.cfg.Host.Plan(req); laterErr != nil {
		return nil, admissionError(err)
	}
	return nil, retryableError(errors.New("the pod is waiting for devices, CPUs or memory held by terminating pods"))
}

func (p *Part) allocateDevices(ctx context.Context, grants []placement.Grant, plugins map[string]deviceplugins.Plugin) ([]allocateResult, error) {
	var out []allocateResult
	for _, g := range grants {
		for _, name := range slices.Sorted(maps.Keys(g.Devices)) {
			a, err := p.callAllocate(ctx, plugins[name], g.Container, name, placement.DeviceIDs(g.Devices[name]))
			if err != nil {
				return nil, err
			}
			out = append(out, a)
		}
	}
	return out, nil
}

func (p *Part) callAllocate(ctx context.Context, plugin deviceplugins.Plugin, container, resource string, ids []string) (allocateResult, error) {
	got, err := plugin.Allocate(ctx, ids)
	if err != nil {
		return allocateResult{}, err
	}
	a := allocateResult{Container: container, Resource: resource, PreStart: plugin.WantsPreStart(), Boot: p.cfg.Boot}
	a.Response, err = proto.Marshal(got)
	return a, err
}

// merge returns a copy of the record with new allocations added. more has one entry per container.
func (r allocationRecord) merge(more []placement.Grant, answers []allocateResult) allocationRecord {
	out := allocationRecord{Answers: slices.Concat(r.Answers, answers)}
	for _, g := range more {
		existing := r.forContainer(g.Container)
		if len(existing.CPUs) > 0 {
			g.CPUs = existing.CPUs
		}
		if existing.Nodes != 0 {
			g.Nodes, g.Memory = existing.Nodes, existing.Memory
		}
		devices := map[string][]placement.Device{}
		maps.Copy(devices, existing.Devices)
		maps.Copy(devices, g.Devices)
		g.Devices = devices
		out.Grants = append(out.Grants, g)
	}
	return out
}
