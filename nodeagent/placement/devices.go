package placement

import (
	"slices"
)

// Device is one of a device plugin's.
type Device struct {
	ID    string `json:"id"`
	Nodes Nodes  `json:"nodes,omitempty"` // that it is attached to; 0: it is as near to all
}

// Stock is the devices of one resource, whoever has them.
type Stock struct {
	Healthy, Unhealthy []Device
	// Prefer, which may be nil, says which size of the available ones go together best, with those that must be among them.
	Prefer func(available, must []string, size int) ([]string, error)
}

// DeviceIDs are those of some devices.
func DeviceIDs(devices []Device) []string {
	var out []string
	for _, d := range devices {
		out = append(out, d.ID)
	}
	return out
}

func devicesOf(grants []Grant, resource string) map[string]bool {
	out := map[string]bool{}
	for _, g := range grants {
		for _, d := range g.Devices[resource] {
			out[d.ID] = true
		}
	}
	return out
}

// openDevices are those that init containers of the pod have left behind, and those that nobody has.
func (p *plan) openDevices(resource string) (left, free []Device) {
	others, own, staying := devicesOf(slices.Concat(p.Others...), resource), devicesOf(p.own, resource), devicesOf(p.staying(), resource)
	open, _ := split(p.Stock[resource].Healthy, func(d Device) bool { return !others[d.ID] && !staying[d.ID] })
	return split(open, func(d Device) bool { return own[d.ID] })
}

// at returns those of some devices that are near to a set of nodes, and the rest.
func (h *Host) at(devices []Device, set Nodes) (nearby, far []Device) {
	return split(devices, func(d Device) bool { return set == 0 || d.Nodes&h.nodes == 0 || d.Nodes&set != 0 })
}

func (p *plan) needDevices(resource string, n int) []need {
	all := slices.Concat(p.Stock[resource].Healthy, p.Stock[resource].Unhealthy)
	if !slices.ContainsFunc(all, func(d Device) bool { return d.Nodes&p.nodes != 0 }) {
		return nil
	}
	count := func(devices []Device, set Nodes) int {
		nearby, _ := p.at(devices, set)
		return len(nearby)
	}
	left, free := p.openDevices(resource)
	return []need{{
		what:  resource,
		fits:  func(set Nodes) bool { return count(left, set) == len(left) && len(left)+count(free, set) >= n },
		least: p.best(func(set Nodes) bool { return count(all, set) >= n }).size(),
	}}
}

func (p *plan) takeDevices(resource string, n int, near Nodes) ([]Device, error) {
	got, free := p.openDevices(resource)
	if len(got) >= n {
		return got[:n], nil
	}
	if open := len(got) + len(free); open < n {
		return nil, refuse(ReasonUnexpected, "it asks for %d of %s, and %d are free and healthy", n, resource, open)
	}
	from, far := p.at(free, near)
	if len(got)+len(from) < n {
		got, from = append(got, from...), far
	}
	if prefer := p.Stock[resource].Prefer; prefer != nil {
		wish, err := prefer(DeviceIDs(slices.Concat(got, from)), DeviceIDs(got), n)
		if err != nil {
			return nil, err
		}
		wished, rest := split(from, func(d Device) bool { return slices.Contains(wish, d.ID) })
		from = append(wished, rest...)
	}
	return append(got, from[:n-len(got)]...), nil
}
