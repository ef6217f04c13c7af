package placement

import (
	"fmt"
	"maps"
	"slices"
)

// Want is what one container is to have for itself.
type Want struct {
	Container string
	Ends      bool // before the next one starts, which may have the same: an init container, but no sidecar
	CPUs      int
	Memory    Memory
	Devices   map[string]int // by resource
}

// Grant is what one container has for itself. It is kept on disk in this form.
type Grant struct {
	Container string              `json:"container"`
	Ends      bool                `json:"ends,omitempty"`
	CPUs      []int               `json:"cpus,omitempty"`
	Nodes     Nodes               `json:"nodes,omitempty"` // that Memory is on
	Memory    Memory              `json:"memory,omitempty"`
	Devices   map[string][]Device `json:"devices,omitempty"` // by resource
}

// Request is all that a plan looks at.
type Request struct {
	Wants  []Want           // in the order in which the containers start
	Others [][]Grant        // of each other pod, in that order
	Stock  map[string]Stock // by resource
}

// kubelet's reasons for refusing a pod.
const (
	ReasonTopology   = "TopologyAffinityError"
	ReasonSMT        = "SMTAlignmentError"
	ReasonUnexpected = "UnexpectedAdmissionError"
)

// Refusal is why a pod has no place.
type Refusal struct {
	Reason string
	Err    error
}

func (r *Refusal) Error() string { return r.Err.Error() }
func (r *Refusal) Unwrap() error { return r.Err }

func refuse(reason, format string, args ...any) error {
	return &Refusal{reason, fmt.Errorf(format, args...)}
}

// Plan returns a Grant for each Want. Its error is a *Refusal, or that of a Stock's Prefer.
func (h *Host) Plan(r Request) ([]Grant, error) {
	p := &plan{Host: h, Request: r}
	var near Nodes
	var err error
	if h.PodScope {
		if near, err = p.align(peak(r.Wants), "the pod"); err != nil {
			return nil, err
		}
	}
	for _, w := range r.Wants {
		if !h.PodScope {
			if near, err = p.align(w, "container "+w.Container); err != nil {
				return nil, err
			}
		}
		g, err := p.grant(w, near)
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", w.Container, err)
		}
		p.own = append(p.own, g)
	}
	return p.own, nil
}

// plan is a Plan under way.
type plan struct {
	*Host
	Request
	own []Grant // of the containers before the one that is looked at
}

func (p *plan) grant(w Want, near Nodes) (g Grant, err error) {
	g = Grant{Container: w.Container, Ends: w.Ends}
	for _, name := range slices.Sorted(maps.Keys(w.Devices)) {
		if g.Devices == nil {
			g.Devices = map[string][]Device{}
		}
		if g.Devices[name], err = p.takeDevices(name, w.Devices[name], near); err != nil {
			return g, err
		}
	}
	if w.CPUs > 0 {
		if g.CPUs, err = p.takeCPUs(w.CPUs, near); err != nil {
			return g, err
		}
	}
	if len(w.Memory) > 0 {
		g.Memory = w.Memory
		g.Nodes, err = p.takeMemory(w.Memory, near)
	}
	return g, err
}

// need is what one resource asks of the NUMA nodes that a container is placed on.
type need struct {
	what  string
	fits  func(Nodes) bool // now
	least int              // so many would do on an empty host
}

// align returns the NUMA nodes to take from; 0: any. As with kubelet, nodes are as few as can be only if they are so for
// each resource by itself.
func (p *plan) align(w Want, who string) (Nodes, error) {
	if p.Alignment == None {
		return 0, nil
	}
	needs := slices.Concat(p.needCPUs(w.CPUs), p.needMemory(w.Memory))
	for _, name := range slices.Sorted(maps.Keys(w.Devices)) {
		needs = append(needs, p.needDevices(name, w.Devices[name])...)
	}
	if len(needs) == 0 {
		return 0, nil
	}
	fits := func(set Nodes) bool { return !slices.ContainsFunc(needs, func(n need) bool { return !n.fits(set) }) }
	fewest := p.best(func(set Nodes) bool {
		return (p.Alignment != SingleNode || set.size() == 1) && !slices.ContainsFunc(needs, func(n need) bool { return n.least != set.size() }) && fits(set)
	})
	switch {
	case fewest != 0:
		return fewest, nil
	case p.Alignment == BestEffort:
		return p.best(fits), nil
	}
	var what []string
	for _, n := range needs {
		what = append(what, n.what)
	}
	return 0, refuse(ReasonTopology, "Resources cannot be allocated with Topology locality: what %s asks for of %v is not free on NUMA nodes that topologyManagerPolicy allows together", who, what)
}

// peak is the most that containers have at a time, of each resource.
func peak(wants []Want) Want {
	most, staying := Want{Memory: Memory{}, Devices: map[string]int{}}, Want{Memory: Memory{}, Devices: map[string]int{}}
	for _, w := range wants {
		most.CPUs = max(most.CPUs, staying.CPUs+w.CPUs)
		for name, n := range w.Memory {
			most.Memory[name] = max(most.Memory[name], staying.Memory[name]+n)
		}
		for name, n := range w.Devices {
			most.Devices[name] = max(most.Devices[name], staying.Devices[name]+n)
		}
		if w.Ends {
			continue
		}
		staying.CPUs += w.CPUs
		staying.Memory.add(w.Memory)
		for name, n := range w.Devices {
			staying.Devices[name] += n
		}
	}
	return most
}

// staying are the grants of the pod's containers that run beside the one that is looked at.
func (p *plan) staying() []Grant {
	return slices.DeleteFunc(slices.Clone(p.own), func(g Grant) bool { return g.Ends })
}

// split returns those of some things that are in, and the rest.
func split[T any](all []T, in func(T) bool) (yes, no []T) {
	for _, x := range all {
		if in(x) {
			yes = append(yes, x)
		} else {
			no = append(no, x)
		}
	}
	return yes, no
}
