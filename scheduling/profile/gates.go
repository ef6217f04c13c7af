package profile

import (
	"slices"

	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/plugins/dynamicresources"
)

// WithGates returns the configuration for these feature gates, and does not modify c. Load and Default leave all gates
// off, because a peer reads its configuration before it knows the cluster's version, which decides their defaults. A nil
// c stands for Default.
func (c *Config) WithGates(gates plugin.Gates) *Config {
	if c == nil {
		c = Default()
	}
	if gates == c.Gates {
		return c
	}
	gated := *c
	gated.Gates, gated.Profiles = gates, nil
	for _, p := range c.Profiles {
		gated.Profiles = append(gated.Profiles, profileWithGates(*p, gates))
	}
	return &gated
}

func profileWithGates(p engine.Profile, gates plugin.Gates) *engine.Profile {
	p.Filters, p.Scores = slices.Clone(p.Filters), slices.Clone(p.Scores)
	for i, filter := range p.Filters {
		if devices, ok := filter.(*dynamicresources.Plugin); ok {
			p.Filters[i] = devices.WithGates(gates)
		}
	}
	for i, weighted := range p.Scores {
		if devices, ok := weighted.Score.(dynamicresources.Score); ok {
			p.Scores[i].Score = dynamicresources.Score{Plugin: devices.WithGates(gates)}
		}
	}
	return &p
}
