// Package placement computes NUMA-aware allocations of exclusive CPUs, memory and devices, like the policies of
// kubelet's CPU, memory and topology managers.
//
// The package keeps no state. A Host is an immutable combination of a Topology and a Policy, and Host.Plan depends only
// on a pod's requests and the other pods' allocations.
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

// Alignment is the topology manager policy: how strictly a container's CPUs, memory and devices must share NUMA nodes.
type Alignment int

// kubelet's topology policies.
const (
	None       Alignment = iota
	BestEffort           // use as few NUMA nodes as currently possible
	Restricted           // use as few as an empty host would need, or reject the pod
	SingleNode           // use one NUMA node, or reject the pod
)

// Policy holds the CPU, memory and topology manager settings. The zero value allocates only devices.
type Policy struct {
	StaticCPUs    bool
	ReservedCPUs  cpuset.CPUSet // never allocated exclusively
	ReservedCount int           // number of CPUs to reserve if ReservedCPUs is empty
	FullCores     bool          // no core is divided among containers
	StrictReserve bool          // exclude the reserved CPUs from the shared pool
	SpreadNodes   bool          // CPUs that need several NUMA nodes are spread evenly
	AlignCaches   bool          // use as few last-level caches as possible

	StaticMemory   bool
	ReservedMemory map[int]Memory // by NUMA node
	ReservedBytes  int64          // split evenly across NUMA nodes if ReservedMemory is empty

	Alignment Alignment
	PodScope  bool // a pod's containers are aligned together
	Closest   bool // among sets of equal size, prefer the closest NUMA nodes
	MaxNodes  int  // maximum number of NUMA nodes on the host; 0 means DefaultMaxNodes
}

// Pins reports whether the policy pins containers to CPUs or memory.
func (p Policy) Pins() bool { return p.StaticCPUs || p.StaticMemory }

// Used reports whether the policy needs the host's topology.
func (p Policy) Used() bool {
	return p.Pins() || p.Alignment != None || !p.ReservedCPUs.IsEmpty() || len(p.ReservedMemory) > 0
}

const (
	// DefaultMaxNodes is kubelet's default for max-allowable-numa-nodes.
	DefaultMaxNodes = 8
	// maxSupportedNUMANodes limits the exhaustive search to 65535 sets of NUMA nodes.
	maxSupportedNUMANodes = 16
)

// Host is a Topology with a Policy applied. It is immutable.
type Host struct {
	Policy
	cpus              []CPU
	allCPUs           cpuset.CPUSet
	reservedCPUs      cpuset.CPUSet
	threadsByCore     map[int]int // threads, by core
	maxThreadsPerCore int         // threads of the largest core

	numaNodes            Nodes
	numaNodesWithMemory  Nodes
	memoryByNUMANode     map[int]Memory // allocatable memory by NUMA node
	numaSetsByPreference []Nodes        // all sets of NUMA nodes, in order of preference
}

// New returns a Host. If the policy does not fit the topology, the error names the key in noded.yaml.
func New(t Topology, p Policy) (*Host, error) {
	h := &Host{Policy: p, cpus: t.CPUs, threadsByCore: map[int]int{}, maxThreadsPerCore: 1, memoryByNUMANode: map[int]Memory{}}
	for _, c := range t.CPUs {
		h.threadsByCore[c.Core]++
		h.maxThreadsPerCore = max(h.maxThreadsPerCore, h.threadsByCore[c.Core])
	}
	h.allCPUs = toCPUSet(t.CPUs)
	for _, n := range t.Nodes {
		h.numaNodes |= NodesOf(n.ID)
		if len(n.Memory) > 0 {
			h.numaNodesWithMemory |= NodesOf(n.ID)
			h.memoryByNUMANode[n.ID] = maps.Clone(n.Memory)
		}
	}
	if err := errors.Join(h.reserveCPUs(), h.reserveMemory(), h.enumerateNUMANodeSets(t.Nodes)); err != nil {
		return nil, err
	}
	return h, nil
}

func (h *Host) reserveCPUs() error {
	h.reservedCPUs = h.ReservedCPUs
	switch {
	case !h.reservedCPUs.IsSubsetOf(h.allCPUs):
		return fmt.Errorf("reservedSystemCPUs: this host has no CPU %s: choose from %s", h.reservedCPUs.Difference(h.allCPUs), h.allCPUs)
	case !h.StaticCPUs || !h.reservedCPUs.IsEmpty():
	case h.ReservedCount > len(h.cpus):
		return fmt.Errorf("systemReserved: cpu: %d is more than the %d that this host has", h.ReservedCount, len(h.cpus))
	default:
		h.reservedCPUs = toCPUSet(h.packCPUs(h.cpus, h.ReservedCount, h.topologyLevels()))
	}
	return nil
}

func (h *Host) reserveMemory() error {
	if h.StaticMemory && h.numaNodesWithMemory == 0 {
		return errors.New("memoryManagerPolicy: this kernel reports no NUMA node with memory: set it to None")
	}
	for _, id := range slices.Sorted(maps.Keys(h.ReservedMemory)) {
		if !h.numaNodesWithMemory.has(id) {
			return fmt.Errorf("reservedMemory: this host has no memory on NUMA node %d: choose from %s", id, h.numaNodesWithMemory)
		}
		for name, bytes := range h.ReservedMemory[id] {
			if bytes > h.memoryByNUMANode[id][name] {
				return fmt.Errorf("reservedMemory: %d bytes of %s are more than the %d of NUMA node %d", bytes, name, h.memoryByNUMANode[id][name], id)
			}
			h.memoryByNUMANode[id][name] -= bytes
		}
	}
	if len(h.ReservedMemory) == 0 {
		for _, m := range h.memoryByNUMANode {
			m[v1.ResourceMemory] = max(m[v1.ResourceMemory]-h.ReservedBytes/int64(len(h.memoryByNUMANode)), 0)
		}
	}
	return nil
}

func (h *Host) enumerateNUMANodeSets(nodes []Node) error {
	switch limit := cmp.Or(h.MaxNodes, DefaultMaxNodes); {
	case h.Alignment == None && !h.StaticMemory:
		return nil
	case len(nodes) > maxSupportedNUMANodes:
		return fmt.Errorf("topologyManagerPolicy, memoryManagerPolicy: this host has %d NUMA nodes with CPUs or memory, and noded supports at most %d: disable both policies", len(nodes), maxSupportedNUMANodes)
	case h.Alignment != None && len(nodes) > limit:
		return fmt.Errorf("topologyManagerPolicy: this host has %d NUMA nodes, more than %d: raise max-allowable-numa-nodes in topologyManagerPolicyOptions", len(nodes), limit)
	}
	distance := map[Nodes]int{}
	for set := h.numaNodes; set != 0; set = (set - 1) & h.numaNodes {
		h.numaSetsByPreference = append(h.numaSetsByPreference, set)
		for _, n := range nodes {
			if h.Closest && set.has(n.ID) {
				for _, other := range set.IDs() {
					distance[set] += n.Distance[other]
				}
			}
		}
	}
	slices.SortFunc(h.numaSetsByPreference, func(a, b Nodes) int {
		return cmp.Or(cmp.Compare(a.size(), b.size()), cmp.Compare(distance[a], distance[b]), cmp.Compare(a, b))
	})
	return nil
}

// bestNUMANodeSet returns the most preferred set of NUMA nodes that fits, or 0.
func (h *Host) bestNUMANodeSet(fits func(Nodes) bool) Nodes {
	if i := slices.IndexFunc(h.numaSetsByPreference, fits); i >= 0 {
		return h.numaSetsByPreference[i]
	}
	return 0
}

// Assignable returns the CPUs that can be allocated exclusively.
func (h *Host) Assignable() cpuset.CPUSet {
	if !h.StaticCPUs {
		return cpuset.New()
	}
	return h.allCPUs.Difference(h.reservedCPUs)
}

// Shared returns the shared CPU pool that remains after the given allocations.
func (h *Host) Shared(grants []Grant) cpuset.CPUSet {
	pool := h.allCPUs.Difference(allocatedCPUs(grants))
	if rest := pool.Difference(h.reservedCPUs); h.StrictReserve && !rest.IsEmpty() { // the shared pool must never be empty
		return rest
	}
	return pool
}

// MemoryNodes returns the NUMA nodes that have memory.
func (h *Host) MemoryNodes() Nodes { return h.numaNodesWithMemory }

// MemoryOn returns the total allocatable memory of the NUMA nodes.
func (h *Host) MemoryOn(nodes Nodes) Memory {
	out := Memory{}
	for _, id := range nodes.IDs() {
		out.add(h.memoryByNUMANode[id])
	}
	return out
}

// Revalidate returns a pod's allocations without the CPUs or the memory that this host and policy could not have
// granted. It reports whether everything was kept.
func (h *Host) Revalidate(pod []Grant) ([]Grant, bool) {
	cpus := allocatedCPUs(pod).IsSubsetOf(h.Assignable())
	memory := !slices.ContainsFunc(pod, func(g Grant) bool { return g.Nodes != 0 && (!h.StaticMemory || g.Nodes&^h.numaNodesWithMemory != 0) })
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
