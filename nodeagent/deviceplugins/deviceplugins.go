// Package deviceplugins knows the device plugins of this node (k8s.io/kubelet's
// deviceplugin v1beta1): takes them in, follows their lists of devices, and calls them.
// Who has which device is not its matter.
//
// What a plugin listed last is kept on disk: the next noded knows before the plugin is back
// that its resource is one of devices, and starts no container without them.
package deviceplugins

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// Grace is how long a plugin is expected back, as by kubelet.
const Grace = 5 * time.Minute

var (
	// ErrAway is the error of a plugin that is not there, and expected back.
	ErrAway = errors.New("is not registered: see whether its pod on this node runs, and what it logs")
	// ErrGone is the error of one that is not expected any more.
	ErrGone = errors.New("has not been registered for minutes: see whether its pod on this node runs, and what it logs")
)

// Config of Plugins.
type Config struct {
	Dir       string // with the plugins' sockets, and the one that they register at
	StateFile string
	Changed   func() // devices have come, gone, or changed their health
	Log       *slog.Logger
}

// Plugins are the device plugins of this node, by the resource that each serves. It is a plugins.Handler.
type Plugins struct {
	cfg     Config
	streams sync.WaitGroup

	mu        sync.Mutex
	resources map[string]*served
	connected []*plugin // in the order in which they came
	closed    bool
}

// served is a resource that a plugin has listed devices of.
type served struct {
	Devices map[string]device `json:"devices"`
	// Withdrawn: its plugin is gone, and the Node was seen to say that there is none of it. Who says otherwise from
	// now on is somebody else.
	Withdrawn bool `json:"withdrawn,omitempty"`

	plugin *plugin   // the one that is called; nil: none is there
	left   time.Time // since when
}

type device struct {
	Healthy bool            `json:"healthy"`
	Nodes   placement.Nodes `json:"nodes,omitempty"`
}

func (r *served) gone() bool { return r.plugin == nil && (r.Withdrawn || time.Since(r.left) >= Grace) }

// New reads what an earlier noded knew. Close must follow.
func New(cfg Config) *Plugins {
	p := &Plugins{cfg: cfg, resources: map[string]*served{}}
	var known map[string]served
	b, err := os.ReadFile(cfg.StateFile)
	if err == nil {
		err = json.Unmarshal(b, &known)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		cfg.Log.Warn("resources of device plugins are not known until those register", "file", cfg.StateFile, "err", err)
	}
	for name, r := range known {
		p.resources[name] = &r
		p.expect(&r)
	}
	return p
}

// Expect waits for the plugins of those resources that are not known yet, as if they had just left.
func (p *Plugins) Expect(names []v1.ResourceName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		if p.resources[string(name)] == nil {
			p.resources[string(name)] = &served{}
			p.expect(p.resources[string(name)])
		}
	}
}

// expect begins the wait for a resource's plugin.
func (p *Plugins) expect(r *served) {
	r.plugin, r.left = nil, time.Now()
	time.AfterFunc(Grace, func() {
		p.mu.Lock()
		news := !p.closed && r.gone()
		p.mu.Unlock()
		if news {
			p.cfg.Changed()
		}
	})
}

// save is called with mu held.
func (p *Plugins) save() {
	b, err := json.Marshal(p.resources)
	if err == nil {
		err = atomicfile.Write(p.cfg.StateFile, bytes.NewReader(b), 0o600)
	}
	if err != nil {
		p.cfg.Log.Warn("the next noded will not know the resources of device plugins until those register", "err", err)
	}
}

// Offer returns what the Node is to say of the plugins' resources, given the capacity that it says now. Devices of a plugin
// that is away are not allocatable; those of one that is gone are not there.
func (p *Plugins) Offer(told v1.ResourceList) (capacity, allocatable v1.ResourceList) {
	p.mu.Lock()
	defer p.mu.Unlock()
	capacity, allocatable = v1.ResourceList{}, v1.ResourceList{}
	for name, r := range p.resources {
		var all, healthy int
		switch q, said := told[v1.ResourceName(name)]; {
		case r.plugin != nil:
			all, healthy = len(r.Devices), len(r.list(true))
		case !r.gone():
			all = len(r.Devices)
		case r.Withdrawn && !q.IsZero():
			delete(p.resources, name)
			p.save()
			continue
		case !r.Withdrawn && said && q.IsZero():
			r.Withdrawn, r.Devices = true, nil
			p.save()
		}
		capacity[v1.ResourceName(name)] = *resource.NewQuantity(int64(all), resource.DecimalSI)
		allocatable[v1.ResourceName(name)] = *resource.NewQuantity(int64(healthy), resource.DecimalSI)
	}
	return capacity, allocatable
}

// Supplies says whether a resource is, or was, that of a device plugin.
func (p *Plugins) Supplies(name v1.ResourceName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.resources[string(name)] != nil
}

func (r *served) list(healthy bool) (out []placement.Device) {
	for _, id := range slices.Sorted(maps.Keys(r.Devices)) {
		if d := r.Devices[id]; d.Healthy == healthy {
			out = append(out, placement.Device{ID: id, Nodes: d.Nodes})
		}
	}
	return out
}

// Allocatable are the healthy devices of the plugins that are there, by resource.
func (p *Plugins) Allocatable() map[string][]placement.Device {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[string][]placement.Device{}
	for name, r := range p.resources {
		if r.plugin != nil {
			out[name] = r.list(true)
		}
	}
	return out
}

// Health is what the plugin said last of a device, for as long as it is expected back.
func (p *Plugins) Health(resource, id string) v1.ResourceHealthStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.resources[resource]
	if r == nil || r.gone() {
		return v1.ResourceHealthStatusUnknown
	}
	switch d, listed := r.Devices[id]; {
	case !listed:
		return v1.ResourceHealthStatusUnknown
	case d.Healthy:
		return v1.ResourceHealthStatusHealthy
	}
	return v1.ResourceHealthStatusUnhealthy
}

// Get returns the plugin of a resource, with the devices that it lists now. Its error is ErrAway or ErrGone.
func (p *Plugins) Get(resource string) (Plugin, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := p.resources[resource]; {
	case r == nil || r.gone():
		return Plugin{}, fmt.Errorf("the device plugin of %s %w", resource, ErrGone)
	case r.plugin == nil:
		return Plugin{}, fmt.Errorf("the device plugin of %s %w", resource, ErrAway)
	default:
		return Plugin{r.plugin, r.list(true), r.list(false)}, nil
	}
}

// settle has the newest plugin of a resource that has listed anything speak for it: two are there while one replaces the
// other. It says whether that changed anything. mu is held.
func (p *Plugins) settle(name string) bool {
	var newest *plugin
	for _, c := range p.connected {
		if c.resource == name && c.devices != nil {
			newest = c
		}
	}
	r := p.resources[name]
	if newest == nil {
		if r == nil { // it left before its first list: pods wait for it all the same, and do not start without devices
			r = &served{}
			p.resources[name] = r
		} else if r.plugin == nil {
			return false
		}
		p.expect(r)
		return true
	}
	if r == nil {
		r = &served{}
		p.resources[name] = r
	}
	back := r.plugin == nil
	r.plugin = newest
	if r.Devices != nil && maps.Equal(r.Devices, newest.devices) {
		return back
	}
	r.Devices, r.Withdrawn = newest.devices, false
	p.save()
	return true
}
