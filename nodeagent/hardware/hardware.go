// Package hardware is the part of pods that gives containers devices of device plugins,
// and CPUs and memory of their own. Package placement decides; this one asks the plugins,
// keeps what was granted in a file beside the pod's volumes, and says where each
// container runs.
//
// A grant is on disk before a container gets it, and is the pod's until its last process
// has ended. A pod that has run is never failed here: it waits for its devices, and does
// without CPUs and memory of its own.
package hardware

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/deviceplugins"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// Config of a Part. New calls none of its functions.
type Config struct {
	Dir     string // with a directory for each pod, by its UID
	Boot    string // differs after each start of the host
	Host    *placement.Host
	Plugins *deviceplugins.Plugins

	Pods func() []*v1.Pod // that have not ended
	Wake func(types.UID)
	Warn func(pod *v1.Pod, reason, message string)
	Log  *slog.Logger
}

// Part is the part.
type Part struct {
	cfg      Config
	deciding chan struct{} // held from the look at what is free until the grant is written

	mu      sync.Mutex
	records map[types.UID]record
	waiting map[types.UID]bool // for a plugin, or for what another pod has
	marked  map[types.UID]mark // have the file pinnedFile
	shared  string             // the pool of CPUs
}

var _ interface {
	parts.Part
	parts.Placer
	parts.Supplier
	parts.HealthTeller
} = (*Part)(nil)

// New takes over what earlier nodeds granted, as far as it goes with this host and policy.
func New(cfg Config) *Part {
	p := &Part{cfg: cfg, deciding: make(chan struct{}, 1), records: map[types.UID]record{}, waiting: map[types.UID]bool{}, marked: map[types.UID]mark{}}
	p.load()
	p.share()
	return p
}

func (p *Part) record(uid types.UID) record {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.records[uid]
}

// change changes the records, and wakes all pods if the shared pool is another one then.
func (p *Part) change(f func()) {
	p.mu.Lock()
	f()
	moved := p.share()
	p.mu.Unlock()
	if moved {
		for _, pod := range p.cfg.Pods() {
			p.cfg.Wake(pod.UID)
		}
	}
}

// share reckons the shared pool, and says whether it changed. mu is held.
func (p *Part) share() bool {
	var all []placement.Grant
	for _, r := range p.records {
		all = append(all, r.Grants...)
	}
	was := p.shared
	p.shared = p.cfg.Host.Shared(all).String()
	return p.shared != was
}

// Release gives back what a pod had.
func (p *Part) Release(_ context.Context, uid types.UID) error {
	p.mu.Lock()
	_, had := p.records[uid]
	delete(p.waiting, uid)
	delete(p.marked, uid)
	p.mu.Unlock()
	if err := p.remove(uid, had); err != nil || !had {
		return err
	}
	p.change(func() { delete(p.records, uid) })
	p.wake(func(record) bool { return false })
	return nil
}

// DevicesChanged wakes the pods that have devices, or wait.
func (p *Part) DevicesChanged() { p.wake(func(r record) bool { return len(r.Answers) > 0 }) }

// wake wakes the pods that wait, and some others.
func (p *Part) wake(too func(record) bool) {
	p.mu.Lock()
	uids := slices.Collect(maps.Keys(p.waiting))
	for uid, r := range p.records {
		if too(r) {
			uids = append(uids, uid)
		}
	}
	p.mu.Unlock()
	for _, uid := range uids {
		p.cfg.Wake(uid)
	}
}

// Pods are those that were granted anything.
func (p *Part) Pods() []types.UID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.records))
}

// Granted is what a container has for itself. It must not be changed.
func (p *Part) Granted(uid types.UID, container string) placement.Grant {
	return p.record(uid).of(container)
}

// Allocatable is all that can be granted, whether or not it is.
func (p *Part) Allocatable() []placement.Grant {
	h := p.cfg.Host
	out := []placement.Grant{{CPUs: h.Assignable().List(), Devices: p.cfg.Plugins.Allocatable()}}
	if h.StaticMemory {
		for _, id := range h.MemoryNodes().IDs() {
			node := placement.NodesOf(id)
			out = append(out, placement.Grant{Nodes: node, Memory: h.MemoryOn(node)})
		}
	}
	return out
}

// Offer is that of the device plugins.
func (p *Part) Offer(told v1.ResourceList) (capacity, allocatable v1.ResourceList) {
	return p.cfg.Plugins.Offer(told)
}

// Offered has the resources' plugins be waited for.
func (p *Part) Offered(names []v1.ResourceName) { p.cfg.Plugins.Expect(names) }

// Supplies says whether a resource is that of a device plugin.
func (p *Part) Supplies(name v1.ResourceName) bool { return p.cfg.Plugins.Supplies(name) }
