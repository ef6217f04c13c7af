package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/utils/cpuset"

	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// MemoryReservation is the memory reserved for the system on one NUMA node.
type MemoryReservation struct {
	NUMANode int              `json:"numaNode"`
	Limits   map[string]Value `json:"limits"` // memory, hugepages-SIZE
}

// Placement returns the policy from kubelet's CPU, memory and topology manager settings. It does not check the policy
// against the host's hardware.
func (c Config) Placement() (placement.Policy, error) {
	var p placement.Policy
	var errs []error
	bad := func(key, format string, args ...any) { errs = append(errs, fmt.Errorf(key+": "+format, args...)) }
	oneOf := func(key, v string, choices ...string) int {
		i := slices.IndexFunc(choices, func(o string) bool { return strings.EqualFold(o, v) })
		if i < 0 {
			bad(key, "%q is not one of %s", v, strings.Join(choices, ", "))
		}
		return max(i, 0)
	}
	p.StaticCPUs = oneOf("cpuManagerPolicy", c.CPUManagerPolicy, "none", "static") == 1
	p.StaticMemory = oneOf("memoryManagerPolicy", c.MemoryManagerPolicy, "None", "Static") == 1
	p.Alignment = placement.Alignment(oneOf("topologyManagerPolicy", c.TopologyManagerPolicy, "none", "best-effort", "restricted", "single-numa-node"))
	p.PodScope = oneOf("topologyManagerScope", c.TopologyManagerScope, "container", "pod") == 1

	parseOptions(bad, "cpuManagerPolicyOptions", c.CPUManagerPolicyOptions, map[string]any{"full-pcpus-only": &p.FullCores, "strict-cpu-reservation": &p.StrictReserve,
		"distribute-cpus-across-numa": &p.SpreadNodes, "prefer-align-cpus-by-uncorecache": &p.AlignCaches})
	parseOptions(bad, "topologyManagerPolicyOptions", c.TopologyManagerPolicyOptions, map[string]any{"prefer-closest-numa-nodes": &p.Closest, "max-allowable-numa-nodes": &p.MaxNodes})
	if len(c.CPUManagerPolicyOptions) > 0 && !p.StaticCPUs {
		bad("cpuManagerPolicyOptions", "these options need cpuManagerPolicy: static")
	}
	if p.SpreadNodes && p.AlignCaches {
		bad("cpuManagerPolicyOptions", "distribute-cpus-across-numa and prefer-align-cpus-by-uncorecache exclude each other")
	}
	if (len(c.TopologyManagerPolicyOptions) > 0 || p.PodScope) && p.Alignment == placement.None {
		bad("topologyManagerPolicy", "topologyManagerScope and topologyManagerPolicyOptions need a policy other than none")
	}

	var err error
	if p.ReservedCPUs, err = c.reservedCPUs(); err != nil {
		errs = append(errs, err)
	}
	if p.ReservedMemory, err = c.reservedMemory(); err != nil {
		errs = append(errs, err)
	}
	if reserved, err := c.ReservedList(); err == nil { // an error is reported separately
		p.ReservedCount, p.ReservedBytes = int(reserved.Cpu().Value()), reserved.Memory().Value()
		if p.StaticCPUs && p.ReservedCount == 0 {
			bad("cpuManagerPolicy", "static needs at least one reserved CPU: set reservedSystemCPUs, or cpu in systemReserved")
		}
	}
	return p, errors.Join(errs...)
}

// parseOptions parses kubelet policy options into the *bool and *int values in known.
func parseOptions(bad func(key, format string, args ...any), key string, given map[string]string, known map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		var err error
		switch to := known[name].(type) {
		case *bool:
			if *to, err = strconv.ParseBool(given[name]); err != nil {
				bad(key, `%s: %q is not "true" or "false"`, name, given[name])
			}
		case *int:
			if *to, err = strconv.Atoi(given[name]); err != nil || *to < placement.DefaultMaxNodes {
				bad(key, "%s: %q is not a number of at least %d", name, given[name], placement.DefaultMaxNodes)
			}
		default:
			bad(key, "%q is not one of %s", name, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
	}
}

func (c Config) reservedCPUs() (cpuset.CPUSet, error) {
	const maxCPUs = 8192 // the kernel's NR_CPUS; cpuset.Parse would expand a range of any length
	for _, word := range strings.FieldsFunc(c.ReservedSystemCPUs, func(r rune) bool { return r == ',' || r == '-' }) {
		if n, err := strconv.Atoi(word); err == nil && n >= maxCPUs {
			return cpuset.New(), fmt.Errorf("reservedSystemCPUs: no host has a CPU %d", n)
		}
	}
	cpus, err := cpuset.Parse(c.ReservedSystemCPUs)
	if err != nil {
		return cpus, fmt.Errorf(`reservedSystemCPUs: %q is not a list of CPUs such as "0-1,16"`, c.ReservedSystemCPUs)
	}
	return cpus, nil
}

func (c Config) reservedMemory() (map[int]placement.Memory, error) {
	out := map[int]placement.Memory{}
	for _, r := range c.ReservedMemory {
		if out[r.NUMANode] != nil || r.NUMANode < 0 {
			return nil, fmt.Errorf("reservedMemory: numaNode %d is given twice or is negative", r.NUMANode)
		}
		out[r.NUMANode] = placement.Memory{}
		for _, name := range slices.Sorted(maps.Keys(r.Limits)) {
			if name != string(v1.ResourceMemory) && !strings.HasPrefix(name, v1.ResourceHugePagesPrefix) {
				return nil, fmt.Errorf("reservedMemory: %q is not memory, or huge pages such as hugepages-2Mi", name)
			}
			q, err := resource.ParseQuantity(string(r.Limits[name]))
			if err != nil || q.Sign() < 0 {
				return nil, fmt.Errorf("reservedMemory: %s: %q is not a quantity such as 4Gi", name, r.Limits[name])
			}
			out[r.NUMANode][v1.ResourceName(name)] = q.Value()
		}
	}
	return out, nil
}

// applyExplicitReservations overrides systemReserved with reservedSystemCPUs and reservedMemory, so that the scheduler
// and package placement count the same resources. Placement reports errors in these keys.
func (c Config) applyExplicitReservations(l v1.ResourceList, err error) (v1.ResourceList, error) {
	if err != nil {
		return nil, err
	}
	if cpus, err := c.reservedCPUs(); err == nil && !cpus.IsEmpty() {
		l[v1.ResourceCPU] = *resource.NewQuantity(int64(cpus.Size()), resource.DecimalSI)
	}
	nodes, _ := c.reservedMemory()
	sums := placement.Memory{}
	for _, m := range nodes {
		for name, bytes := range m {
			sums[name] += bytes
			l[name] = *resource.NewQuantity(sums[name], resource.BinarySI)
		}
	}
	return l, nil
}
