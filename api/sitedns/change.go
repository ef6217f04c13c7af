package sitedns

import (
	"fmt"
	"maps"
)

// Change edits the settings, and leaves the entries that it does not name as they are.
type Change struct {
	Set             Settings `json:"set,omitzero"`
	RemoveUpstreams bool     `json:"removeUpstreams,omitempty"`
	RemoveStubs     []string `json:"removeStubs,omitempty"`
	RemoveHosts     []string `json:"removeHosts,omitempty"`
}

// Apply returns the normalized result of the change. It does not modify current.
func (c Change) Apply(current Settings) (Settings, error) {
	next, err := c.Set.Normalize()
	if err != nil {
		return next, err
	}
	if len(next.Upstreams) == 0 && !c.RemoveUpstreams {
		next.Upstreams = current.Upstreams
	}
	if next.Stubs, err = editEntries("stub domain", current.Stubs, next.Stubs, c.RemoveStubs); err != nil {
		return next, err
	}
	if next.Hosts, err = editEntries("host entry", current.Hosts, next.Hosts, c.RemoveHosts); err != nil {
		return next, err
	}
	return next.Normalize()
}

func editEntries(kind string, current, set map[string][]string, remove []string) (map[string][]string, error) {
	next := map[string][]string{}
	maps.Copy(next, current)
	for _, typed := range remove {
		name, err := normalizeName(typed)
		if err != nil || current[name] == nil {
			return nil, fmt.Errorf("there is no %s %q: see `controld dns`", kind, typed)
		}
		delete(next, name)
	}
	maps.Copy(next, set)
	return next, nil
}
