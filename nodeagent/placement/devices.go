package placement

import (
	"slices"
)

// Device is a device of a device plugin.
type Device struct {
	ID    string `json:"id"`
	Nodes Nodes  `json:"nodes,omitempty"` // NUMA affinity; 0 means none
}

// DeviceInventory lists all devices of one resource, allocated or not.
type DeviceInventory struct {
	Healthy, Unhealthy []Device
	// Prefer, if set, returns the plugin's preferred size devices from available, including those in must.
	Prefer func(available, must []string, size int) ([]string, error)
}

// DeviceIDs returns the IDs of the devices.
func DeviceIDs(devices []Device) []string {
	var out []string
	for _, d := range devices {
		out = append(out, d.ID)
	}
	return out
}

func allocatedDeviceIDs(grants []Grant, resource string) map[string]bool {
	out := map[string]bool{}
	for _, g := range grants {
		for _, d := range g.Devices[resource] {
			out[d.ID] = true
		}
	}
	return out
}

// availableDevices returns the healthy devices that can be reused from the pod's init containers, and the unallocated
// ones.
func (p *planner) availableDevices(resource string) (reusable, free []Device) {
	others, own, running := allocatedDeviceIDs(slices.Concat(p.Others...), resource), allocatedDeviceIDs(p.earlierAllocations, resource), allocatedDeviceIDs(p.runningAllocations(), resource)
	unused, _ := partition(p.Stock[resource].Healthy, func(d Device) bool { return !others[d.ID] && !running[d.ID] })
	return partition(unused, func(d Device) bool { return own[d.ID] })
}

// splitByAffinity separates the devices that are local to a set of NUMA nodes from the rest.
func (h *Host) splitByAffinity(devices []Device, set Nodes) (nearby, far []Device) {
	return partition(devices, func(d Device) bool { return set == 0 || d.Nodes&h.numaNodes == 0 || d.Nodes&set != 0 })
}

func (p *planner) deviceConstraints(resource string, n int) []numaConstraint {
	all := slices.Concat(p.Stock[resource].Healthy, p.Stock[resource].Unhealthy)
	if !slices.ContainsFunc(all, func(d Device) bool { return d.Nodes&p.numaNodes != 0 }) {
		return nil
	}
	count := func(devices []Device, set Nodes) int {
		nearby, _ := p.splitByAffinity(devices, set)
		return len(nearby)
	}
	reusable, free := p.availableDevices(resource)
	return []numaConstraint{{
		resource: resource,
		fits: func(set Nodes) bool {
			return count(reusable, set) == len(reusable) && len(reusable)+count(free, set) >= n
		},
		minNUMANodes: p.bestNUMANodeSet(func(set Nodes) bool { return count(all, set) >= n }).size(),
	}}
}

func (p *planner) takeDevices(resource string, n int, affinity Nodes) ([]Device, error) {
	got, free := p.availableDevices(resource)
	if len(got) >= n {
		return got[:n], nil
	}
	if unused := len(got) + len(free); unused < n {
		return nil, admissionErrorf(ReasonUnexpected, "requested %d of %s, but only %d are free and healthy", n, resource, unused)
	}
	from, far := p.splitByAffinity(free, affinity)
	if len(got)+len(from) < n {
		got, from = append(got, from...), far
	}
	if prefer := p.Stock[resource].Prefer; prefer != nil {
		preferredIDs, err := prefer(DeviceIDs(slices.Concat(got, from)), DeviceIDs(got), n)
		if err != nil {
			return nil, err
		}
		preferred, rest := partition(from, func(d Device) bool { return slices.Contains(preferredIDs, d.ID) })
		from = append(preferred, rest...)
	}
	return append(got, from[:n-len(got)]...), nil
}
