package profile

import (
	"testing"

	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/plugins/dynamicresources"
)

func devicePlugins(c *Config) (filter, score *dynamicresources.Plugin) {
	for _, f := range c.Profiles[0].Filters {
		if devices, ok := f.(*dynamicresources.Plugin); ok {
			filter = devices
		}
	}
	for _, s := range c.Profiles[0].Scores {
		if devices, ok := s.Score.(dynamicresources.Score); ok {
			score = devices.Plugin
		}
	}
	return filter, score
}

func TestWithGates_ReplacesPluginsOnlyInCopy(t *testing.T) {
	original := Default()
	filter, score := devicePlugins(original)
	gates := plugin.Gates{ListTypeAttributes: true}
	gated := original.WithGates(gates)
	if f, s := devicePlugins(gated); f == nil || s == nil || f == filter || s == score || gated.Gates != gates {
		t.Errorf("got the filter %p, the score %p and %+v, want new plugins and %+v", f, s, gated.Gates, gates)
	}
	if f, s := devicePlugins(original); f != filter || s != score || original.Gates != (plugin.Gates{}) {
		t.Error("the original configuration was modified")
	}
}
