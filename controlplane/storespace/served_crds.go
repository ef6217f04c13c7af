package storespace

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// unservedMaxAge is how long a deleted CRD or added memory can go unnoticed.
const unservedMaxAge = time.Second

// unservedCRDs names the CRDs that do not fit into this peer's memory.
type unservedCRDs struct {
	names map[string]bool
	at    time.Time
}

// CheckServed returns an error for a custom resource that this peer must not serve. The API server builds a CRD's schemas and
// storage on first use, so CRDs that were stored on larger hosts would end the peer as soon as the controllers watch them.
// The cheapest ones are served, for as long as their estimate fits into all of the memory, which is twice the limit for new ones.
func (m *MemoryMonitor) CheckServed(resource schema.GroupResource) error {
	if names := m.unservedCRDs(); len(names) == 0 || !names[resource.String()] {
		return nil
	}
	return fmt.Errorf("peer %s has too little memory for all stored CRDs, and does not serve %s: "+
		"give the peers more memory, or delete unused CRDs one at a time", m.Name, resource)
}

func (m *MemoryMonitor) unservedCRDs() map[string]bool {
	if known := m.unserved.Load(); known != nil && time.Since(known.at) < unservedMaxAge {
		return known.names
	}
	m.crds.mu.Lock()
	defer m.crds.mu.Unlock()
	if known := m.unserved.Load(); known != nil && time.Since(known.at) < unservedMaxAge {
		return known.names
	}
	names := map[string]bool{}
	capacity := int64(m.Process.Capacity())
	// The requests themselves report a store that cannot be read.
	if total, err := m.crds.refresh(m.Store); err == nil && capacity > 0 && total > capacity {
		costs := m.crds.byKey
		dearestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(costs[b].bytes, costs[a].bytes), cmp.Compare(a, b)) }
		for _, key := range slices.SortedFunc(maps.Keys(costs), dearestFirst) {
			// The deletion of a CRD waits for clients to remove the finalizers of its objects.
			if total > capacity && !costs[key].isTerminating {
				names[strings.TrimPrefix(key, crdKey+"/")] = true
				total -= costs[key].bytes
			}
		}
	}
	m.unserved.Store(&unservedCRDs{names: names, at: time.Now()})
	return names
}
