package placement

import (
	"fmt"
	"maps"
	"slices"
)

// ContainerRequest is the exclusive resources that one container requests.
type ContainerRequest struct {
	Container string
	Ends      bool // true for a non-sidecar init container, whose resources later containers can reuse
	CPUs      int
	Memory    Memory
	Devices   map[string]int // by resource
}

// Grant is the exclusive resources allocated to one container. It is also the on-disk format.
type Grant struct {
	Container string              `json:"container"`
	Ends      bool                `json:"ends,omitempty"`
	CPUs      []int               `json:"cpus,omitempty"`
	Nodes     Nodes               `json:"nodes,omitempty"` // the NUMA nodes that provide Memory
	Memory    Memory              `json:"memory,omitempty"`
	Devices   map[string][]Device `json:"devices,omitempty"` // by resource
}

// Request is the input of Plan.
type Request struct {
	Wants  []ContainerRequest         // in the order in which the containers start
	Others [][]Grant                  // the allocations of every other pod, each in start order
	Stock  map[string]DeviceInventory // by resource
}

// kubelet's reasons for refusing a pod.
const (
	ReasonTopology   = "TopologyAffinityError"
	ReasonSMT        = "SMTAlignmentError"
	ReasonUnexpected = "UnexpectedAdmissionError"
)

// AdmissionError explains why a pod's resources cannot be allocated.
type AdmissionError struct {
	Reason string
	Err    error
}

func (r *AdmissionError) Error() string { return r.Err.Error() }
func (r *AdmissionError) Unwrap() error { return r.Err }

func admissionErrorf(reason, format string, args ...any) error {
	return &AdmissionError{reason, fmt.Errorf(format, args...)}
}

// Plan returns a Grant for each ContainerRequest. The error is an *AdmissionError or comes from DeviceInventory.Prefer.
func (h *Host) Plan(r Request) ([]Grant, error) {
	p := &planner{Host: h, Request: r}
	var affinity Nodes
	var err error
	if h.PodScope {
		if affinity, err = p.chooseNUMAAffinity(peakRequest(r.Wants), "the pod"); err != nil {
			return nil, err
		}
	}
	for _, w := range r.Wants {
		if !h.PodScope {
			if affinity, err = p.chooseNUMAAffinity(w, "container "+w.Container); err != nil {
				return nil, err
			}
		}
		g, err := p.allocateForContainer(w, affinity)
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", w.Container, err)
		}
		p.earlierAllocations = append(p.earlierAllocations, g)
	}
	return p.earlierAllocations, nil
}

// planner holds the state of one Plan call.
type planner struct {
	*Host
	Request
	earlierAllocations []Grant // allocations of the pod's earlier containers
}

func (p *planner) allocateForContainer(w ContainerRequest, affinity Nodes) (g Grant, err error) {
	g = Grant{Container: w.Container, Ends: w.Ends}
	for _, name := range slices.Sorted(maps.Keys(w.Devices)) {
		if g.Devices == nil {
			g.Devices = map[string][]Device{}
		}
		if g.Devices[name], err = p.takeDevices(name, w.Devices[name], affinity); err != nil {
			return g, err
		}
	}
	if w.CPUs > 0 {
		if g.CPUs, err = p.takeCPUs(w.CPUs, affinity); err != nil {
			return g, err
		}
	}
	if len(w.Memory) > 0 {
		g.Memory = w.Memory
		g.Nodes, err = p.takeMemory(w.Memory, affinity)
	}
	return g, err
}

// numaConstraint is one resource's requirement on a container's NUMA nodes.
type numaConstraint struct {
	resource     string
	fits         func(Nodes) bool // given the current allocations
	minNUMANodes int              // number of NUMA nodes needed on an empty host
}

// chooseNUMAAffinity returns the NUMA nodes to allocate from, or 0 for any. As in kubelet, a set counts as minimal only if it is
// minimal for each resource individually.
func (p *planner) chooseNUMAAffinity(w ContainerRequest, subject string) (Nodes, error) {
	if p.Alignment == None {
		return 0, nil
	}
	constraints := slices.Concat(p.cpuConstraints(w.CPUs), p.memoryConstraints(w.Memory))
	for _, name := range slices.Sorted(maps.Keys(w.Devices)) {
		constraints = append(constraints, p.deviceConstraints(name, w.Devices[name])...)
	}
	if len(constraints) == 0 {
		return 0, nil
	}
	fits := func(set Nodes) bool {
		return !slices.ContainsFunc(constraints, func(n numaConstraint) bool { return !n.fits(set) })
	}
	fewest := p.bestNUMANodeSet(func(set Nodes) bool {
		return (p.Alignment != SingleNode || set.size() == 1) && !slices.ContainsFunc(constraints, func(n numaConstraint) bool { return n.minNUMANodes != set.size() }) && fits(set)
	})
	switch {
	case fewest != 0:
		return fewest, nil
	case p.Alignment == BestEffort:
		return p.bestNUMANodeSet(fits), nil
	}
	var what []string
	for _, n := range constraints {
		what = append(what, n.resource)
	}
	return 0, admissionErrorf(ReasonTopology, "Resources cannot be allocated with Topology locality: the request of %s for %v does not fit on any set of NUMA nodes that topologyManagerPolicy allows", subject, what)
}

// peakRequest returns the maximum of each resource that the containers need at the same time.
func peakRequest(wants []ContainerRequest) ContainerRequest {
	maximum, running := ContainerRequest{Memory: Memory{}, Devices: map[string]int{}}, ContainerRequest{Memory: Memory{}, Devices: map[string]int{}}
	for _, w := range wants {
		maximum.CPUs = max(maximum.CPUs, running.CPUs+w.CPUs)
		for name, n := range w.Memory {
			maximum.Memory[name] = max(maximum.Memory[name], running.Memory[name]+n)
		}
		for name, n := range w.Devices {
			maximum.Devices[name] = max(maximum.Devices[name], running.Devices[name]+n)
		}
		if w.Ends {
			continue
		}
		running.CPUs += w.CPUs
		running.Memory.add(w.Memory)
		for name, n := range w.Devices {
			running.Devices[name] += n
		}
	}
	return maximum
}

// runningAllocations returns the allocations of the earlier containers that keep running alongside the current one.
func (p *planner) runningAllocations() []Grant {
	return slices.DeleteFunc(slices.Clone(p.earlierAllocations), func(g Grant) bool { return g.Ends })
}

// partition separates the elements that match from the rest.
func partition[T any](all []T, matches func(T) bool) (yes, no []T) {
	for _, x := range all {
		if matches(x) {
			yes = append(yes, x)
		} else {
			no = append(no, x)
		}
	}
	return yes, no
}
