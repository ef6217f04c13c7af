// Package deviceplugins implements the kubelet side of the device plugin API (v1beta1). It registers plugins, watches
// their device lists and calls them. It does not track which container has which device.
//
// The last device list of each plugin is saved on disk. After a restart, noded therefore knows which resources belong
// to plugins before they register again, and starts no container without its devices.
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

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// Grace is how long to wait for a disconnected plugin to register again, as in kubelet.
const Grace = 5 * time.Minute

var (
	// ErrDisconnected means that the plugin is not connected but is still within its grace period.
	ErrDisconnected = errors.New("is not registered: check that its pod is running on this node, and read its logs")
	// ErrGone means that the plugin did not register again within the grace period.
	ErrGone = errors.New("has not been registered for minutes: check that its pod is running on this node, and read its logs")
)

// Config configures Plugins.
type Config struct {
	Dir       string // holds the plugins' sockets and the registration socket
	StateFile string
	Changed   func() // called when devices are added, removed or change health
	Log       *slog.Logger
}

// Plugins are the device plugins of this node, by the resource that each serves. It is a plugins.Handler.
type Plugins struct {
	cfg            Config
	deviceWatchers sync.WaitGroup

	mu        sync.Mutex
	resources map[string]*resourceState
	connected []*pluginConnection // in registration order
	closed    bool
}

// resourceState is the state of an extended resource that a plugin provides.
type resourceState struct {
	Devices map[string]device `json:"devices"`
	// Withdrawn is set once the plugin is gone and the Node was seen with zero capacity. Any later nonzero capacity was
	// set by another component.
	Withdrawn bool `json:"withdrawn,omitempty"`

	plugin         *pluginConnection // the active plugin, or nil
	disconnectedAt time.Time         // when plugin became nil
}

type device struct {
	Healthy bool            `json:"healthy"`
	Nodes   placement.Nodes `json:"nodes,omitempty"`
}

func (r *resourceState) isWithdrawnOrExpired() bool {
	return r.plugin == nil && (r.Withdrawn || time.Since(r.disconnectedAt) >= Grace)
}

// New loads the saved device lists. The caller must call Close.
func New(cfg Config) *Plugins {
	p := &Plugins{cfg: cfg, resources: map[string]*resourceState{}}
	var known map[string]resourceState
	b, err := os.ReadFile(cfg.StateFile)
	if err == nil {
		err = json.Unmarshal(b, &known)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		cfg.Log.Warn("cannot read the device plugin state; resources are unknown until their plugins register", "file", cfg.StateFile, "err", err)
	}
	for name, r := range known {
		p.resources[name] = &r
		p.startGracePeriod(&r)
	}
	return p
}

// Expect starts the grace period for each resource that is not known yet, as if its plugin had just disconnected.
func (p *Plugins) Expect(names []v1.ResourceName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		if p.resources[string(name)] == nil {
			p.resources[string(name)] = &resourceState{}
			p.startGracePeriod(p.resources[string(name)])
		}
	}
}

// startGracePeriod marks the resource's plugin as disconnected and calls Changed if it does not return in time.
func (p *Plugins) startGracePeriod(r *resourceState) {
	r.plugin, r.disconnectedAt = nil, time.Now()
	time.AfterFunc(Grace, func() {
		p.mu.Lock()
		changed := !p.closed && r.isWithdrawnOrExpired()
		p.mu.Unlock()
		if changed {
			p.cfg.Changed()
		}
	})
}

// saveStateFile writes the state file. The caller holds mu.
func (p *Plugins) saveStateFile() {
	b, err := json.Marshal(p.resources)
	if err == nil {
		err = atomicfile.Write(p.cfg.StateFile, bytes.NewReader(b), 0o600)
	}
	if err != nil {
		p.cfg.Log.Warn("cannot save the device plugin state; after a restart, resources will be unknown until their plugins register", "err", err)
	}
}

// Offer returns the capacity and allocatable to report for the plugins' resources, given the Node's current capacity.
// Devices of a disconnected plugin are not allocatable. After the grace period, their capacity is zero too.
func (p *Plugins) Offer(reported v1.ResourceList) (capacity, allocatable v1.ResourceList) {
	p.mu.Lock()
	defer p.mu.Unlock()
	capacity, allocatable = v1.ResourceList{}, v1.ResourceList{}
	for name, r := range p.resources {
		var all, healthy int
		switch q, present := reported[v1.ResourceName(name)]; {
		case r.plugin != nil:
			all, healthy = len(r.Devices), len(r.listDevices(true))
		case !r.isWithdrawnOrExpired():
			all = len(r.Devices)
		case r.Withdrawn && !q.IsZero():
			delete(p.resources, name)
			p.saveStateFile()
			continue
		case !r.Withdrawn && present && q.IsZero():
			r.Withdrawn, r.Devices = true, nil
			p.saveStateFile()
		}
		capacity[v1.ResourceName(name)] = *resource.NewQuantity(int64(all), resource.DecimalSI)
		allocatable[v1.ResourceName(name)] = *resource.NewQuantity(int64(healthy), resource.DecimalSI)
	}
	return capacity, allocatable
}

// Supplies reports whether a device plugin provides, or used to provide, the resource.
func (p *Plugins) Supplies(name v1.ResourceName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.resources[string(name)] != nil
}

func (r *resourceState) listDevices(healthy bool) (out []placement.Device) {
	for _, id := range slices.Sorted(maps.Keys(r.Devices)) {
		if d := r.Devices[id]; d.Healthy == healthy {
			out = append(out, placement.Device{ID: id, Nodes: d.Nodes})
		}
	}
	return out
}

// Allocatable returns the healthy devices of the connected plugins, by resource.
func (p *Plugins) Allocatable() map[string][]placement.Device {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[string][]placement.Device{}
	for name, r := range p.resources {
		if r.plugin != nil {
			out[name] = r.listDevices(true)
		}
	}
	return out
}

// Health returns the last reported health of a device. It becomes unknown when the plugin's grace period expires.
func (p *Plugins) Health(resource, id string) v1.ResourceHealthStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.resources[resource]
	if r == nil || r.isWithdrawnOrExpired() {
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

// Get returns the plugin of a resource with its current devices. The error wraps ErrDisconnected or ErrGone.
func (p *Plugins) Get(resource string) (Plugin, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := p.resources[resource]; {
	case r == nil || r.isWithdrawnOrExpired():
		return Plugin{}, fmt.Errorf("the device plugin of %s %w", resource, ErrGone)
	case r.plugin == nil:
		return Plugin{}, fmt.Errorf("the device plugin of %s %w", resource, ErrDisconnected)
	default:
		return Plugin{r.plugin, r.listDevices(true), r.listDevices(false)}, nil
	}
}

// selectActivePlugin activates the newest plugin of the resource that has sent a device list. Two plugins are connected
// during a rolling update. It reports whether anything changed. The caller holds mu.
func (p *Plugins) selectActivePlugin(name string) bool {
	var newest *pluginConnection
	for _, c := range p.connected {
		if c.resource == name && c.devices != nil {
			newest = c
		}
	}
	r := p.resources[name]
	if newest == nil {
		if r == nil { // disconnected before its first list: pods must still wait instead of starting without devices
			r = &resourceState{}
			p.resources[name] = r
		} else if r.plugin == nil {
			return false
		}
		p.startGracePeriod(r)
		return true
	}
	if r == nil {
		r = &resourceState{}
		p.resources[name] = r
	}
	reconnected := r.plugin == nil
	r.plugin = newest
	if r.Devices != nil && maps.Equal(r.Devices, newest.devices) {
		return reconnected
	}
	r.Devices, r.Withdrawn = newest.devices, false
	p.saveStateFile()
	return true
}
