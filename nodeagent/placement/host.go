// Package placement decides which CPUs, which NUMA nodes' memory and which devices the
// containers of a pod get for themselves: what kubelet's CPU, memory and topology
// managers do.
//
// A Host is a Topology under a Policy, and never changes. Its Plan is a function of what
// a pod wants and what other pods have; nothing here remembers anything.
package placement

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/cpuset"
)

// Alignment is how close to each other a container's CPUs, memory and devices must be.
type Alignment int

// kubelet's topology policies.
const (
	None       Alignment = iota
	BestEffort           // on as few NUMA nodes as are to be had
	Restricted           // on as few as an empty host would need, or refused
	SingleNode           // on one, or refused
)

// Policy is what an operator decides. The zero value places devices alone.
type Policy struct {
	StaticCPUs    bool
	ReservedCPUs  cpuset.CPUSet // never a container's own
	ReservedCount int           // so many of them, where they are not named
	FullCores     bool          // no core is divided among containers
	StrictReserve bool          // the shared pool is without the reserved CPUs
	SpreadNodes   bool          // CPUs that need several NUMA nodes are spread evenly
	AlignCaches   bool          // CPUs share as few last-level caches as can be

	StaticMemory   bool
	ReservedMemory map[int]Memory // by NUMA node
	ReservedBytes  int64          // where that is empty: taken from all nodes alike

	Alignment Alignment
	PodScope  bool // a pod's containers are aligned together
	Closest   bool // of equally many NUMA nodes, those nearest to each other
	MaxNodes  int  // a host with more is refused; 0: DefaultMaxNodes
}

// Pins says whether containers are kept to CPUs or memory at all.
func (p Policy) Pins() bool { return p.StaticCPUs || p.StaticMemory }

// Used says whether anything needs the topology.
func (p Policy) Used() bool {
	return p.Pins() || p.Alignment != None || !p.ReservedCPUs.IsEmpty() || len(p.ReservedMemory) > 0
}

const (
	// DefaultMaxNodes is kubelet's.
	DefaultMaxNodes = 8
	// mostNodes keeps the sets of NUMA nodes, all of which may be tried, at 65535.
	mostNodes = 16
)

// Host is a Topology under a Policy.
type Host struct {
	Policy
	cpus     []CPU
	all      cpuset.CPUSet
	reserved cpuset.CPUSet
	coreSize map[int]int // threads, by core
	threads  int         // of the biggest core

	nodes      Nodes
	withMemory Nodes
	memory     map[int]Memory // for pods, by node
	choices    []Nodes        // every set of nodes, the better ones first
}

// New refuses a policy that does not fit the host, in the words of noded.yaml.
func New(t Topology, p Policy) (*Host, error) {
	h := &Host{Policy: p, cpus: t.CPUs, coreSize: map[int]int{}, threads: 1, memory: map[int]Memory{}}
	for _, c := range t.CPUs {
		h.coreSize[c.Core]++
		h.threads = max(h.threads, h.coreSize[c.Core])
	}
	h.all = ids(t.CPUs)
	for _, n := range t.Nodes {
		h.nodes |= NodesOf(n.ID)
		if len(n.Memory) > 0 {
			h.withMemory |= NodesOf(n.ID)
			h.memory[n.ID] = maps.Clone(n.Memory)
		}
	}
	if err := errors.Join(h.reserveCPUs(), h.reserveMemory(), h.listChoices(t.Nodes)); err != nil {
		return nil, err
	}
	return h, nil
}

func (h *Host) reserveCPUs() error {
	h.reserved = h.ReservedCPUs
	switch {
	case !h.reserved.IsSubsetOf(h.all):
		return fmt.Errorf("reservedSystemCPUs: this host has no CPU %s: name some of %s", h.reserved.Difference(h.all), h.all)
	case !h.StaticCPUs || !h.reserved.IsEmpty():
	case h.ReservedCount > len(h.cpus):
		return fmt.Errorf("systemReserved: cpu: %d is more than the %d that this host has", h.ReservedCount, len(h.cpus))
	default:
		h.reserved = ids(h.pack(h.cpus, h.ReservedCount, h.levels()))
	}
	return nil
}

func (h *Host) reserveMemory() error {
	if h.StaticMemory && h.withMemory == 0 {
		return errors.New("memoryManagerPolicy: this kernel tells of no NUMA node with memory: set it to None")
	}
	for _, id := range slices.Sorted(maps.Keys(h.ReservedMemory)) {
		if !h.withMemory.has(id) {
			return fmt.Errorf("reservedMemory: this host has no memory on NUMA node %d: name some of %s", id, h.withMemory)
		}
		for name, bytes := range h.ReservedMemory[id] {
			if bytes > h.memory[id][name] {
				return fmt.Errorf("reservedMemory: %d bytes of %s are more than the %d of NUMA node %d", bytes, name, h.memory[id][name], id)
			}
			h.memory[id][name] -= bytes
		}
	}
	if len(h.ReservedMemory) == 0 {
		for _, m := range h.memory {
			m[v1.ResourceMemory] = max(m[v1.ResourceMemory]-h.ReservedBytes/int64(len(h.memory)), 0)
		}
	}
	return nil
}

func (h *Host) listChoices(nodes []Node) error {
	switch most := cmp.Or(h.MaxNodes, DefaultMaxNodes); {
	case h.Alignment == None && !h.StaticMemory:
		return nil
	case len(nodes) > mostNodes:
		return fmt.Errorf("topologyManagerPolicy, memoryManagerPolicy: this host has %d NUMA nodes with CPUs or memory, and noded places on %d at most: switch both off", len(nodes), mostNodes)
	case h.Alignment != None && len(nodes) > most:
		return fmt.Errorf("topologyManagerPolicy: this host has %d NUMA nodes, more than %d: raise max-allowable-numa-nodes in topologyManagerPolicyOptions", len(nodes), most)
	}
	apart := map[Nodes]int{}
	for set := h.nodes; set != 0; set = (set - 1) & h.nodes {
		h.choices = append(h.choices, set)
		for _, n := range nodes {
			if h.Closest && set.has(n.ID) {
				for _, other := range set.IDs() {
					apart[set] += n.Distance[other]
				}
			}
		}
	}
	slices.SortFunc(h.choices, func(a, b Nodes) int {
		return cmp.Or(cmp.Compare(a.size(), b.size()), cmp.Compare(apart[a], apart[b]), cmp.Compare(a, b))
	})
	return nil
}

// best is the best set of nodes that will do; 0: none does.
func (h *Host) best(does func(Nodes) bool) Nodes {
	if i := slices.IndexFunc(h.choices, does); i >= 0 {
		return h.choices[i]
	}
	return 0
}

// Assignable are the CPUs that can be a container's own.
func (h *Host) Assignable() cpuset.CPUSet {
	if !h.StaticCPUs {
		return cpuset.New()
	}
	return h.all.Difference(h.reserved)
}

// Shared are the CPUs of containers that have none of their own, beside those grants.
func (h *Host) Shared(grants []Grant) cpuset.CPUSet {
	pool := h.all.Difference(cpusOf(grants))
	if rest := pool.Difference(h.reserved); h.StrictReserve && !rest.IsEmpty() { // they have to run somewhere
		return rest
	}
	return pool
}

// MemoryNodes are the NUMA nodes that have memory.
func (h *Host) MemoryNodes() Nodes { return h.withMemory }

// MemoryOn is what all pods together can be granted on some nodes.
func (h *Host) MemoryOn(nodes Nodes) Memory {
	out := Memory{}
	for _, id := range nodes.IDs() {
		out.add(h.memory[id])
	}
	return out
}

// Keep returns a pod's grants without the CPUs, and without the memory, if this policy on
// this host could not have granted them. It says whether all was kept.
func (h *Host) Keep(pod []Grant) ([]Grant, bool) {
	cpus := cpusOf(pod).IsSubsetOf(h.Assignable())
	memory := !slices.ContainsFunc(pod, func(g Grant) bool { return g.Nodes != 0 && (!h.StaticMemory || g.Nodes&^h.withMemory != 0) })
	out := slices.Clone(pod)
	for i := range out {
		if !cpus {
			out[i].CPUs = nil
		}
		if !memory {
			out[i].Nodes, out[i].Memory = 0, nil
		}
	}
	return out, cpus && memory
}
