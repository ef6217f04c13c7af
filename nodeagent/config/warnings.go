package config

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// corrected removes or corrects settings of a valid configuration that have no effect or a misleading one, and returns
// a warning for each.
func (c Config) corrected() (_ Config, warnings []error) {
	warn := func(key, format string, args ...any) {
		warnings = append(warnings, fmt.Errorf(key+": "+format, args...))
	}
	makeAbsolute := func(key string, path *string) {
		if *path != "" && !filepath.IsAbs(*path) {
			warn(key, "%q is not an absolute path: begin it with /", *path)
			*path = filepath.Join("/", *path) // systemd starts noded in /
		}
	}
	makeAbsolute("stateDir", &c.StateDir)
	makeAbsolute("imagesDir", &c.ImagesDir)
	makeAbsolute("network.cniConfDir", &c.Network.CNIConfDir)
	c.Network.CNIBinDirs = slices.Clone(c.Network.CNIBinDirs)
	for i := range c.Network.CNIBinDirs {
		makeAbsolute("network.cniBinDirs", &c.Network.CNIBinDirs[i])
	}

	checkUnits := func(key string, values map[string]Value) {
		for _, name := range []string{"memory", "ephemeral-storage"} {
			if number, isMilli := strings.CutSuffix(string(values[name]), "m"); isMilli {
				warn(key+"."+name, "the suffix m means thousandths of a byte: write %sMi for mebibytes", number)
			}
		}
	}
	checkUnits("capacity", c.Capacity)
	checkUnits("systemReserved", c.SystemReserved)

	var taints []string
	seen := map[string]bool{} // key and effect
	for _, t := range c.Taints {
		kv, effect, _ := strings.Cut(t, ":")
		key, _, _ := strings.Cut(kv, "=")
		if seen[key+":"+effect] {
			warn("taints", "%s:%s is given twice: a node can have only one taint per key and effect", key, effect)
			continue
		}
		seen[key+":"+effect] = true
		taints = append(taints, t)
	}
	if len(taints) < len(c.Taints) {
		c.Taints = taints
	}

	c.Labels = maps.Clone(c.Labels)
	for _, k := range slices.Sorted(maps.Keys(c.Labels)) {
		if !node.MayLabel(k) {
			warn("labels", "a node may not set the label %s on itself: remove it from the file, and after the node has joined, run `kubectl label node %s %s=%s`", k, cmp.Or(c.NodeName, "NODE"), k, c.Labels[k])
			delete(c.Labels, k)
		}
	}
	c, implausible := c.withoutInvalidEvictionThresholds()
	return c, append(warnings, implausible...)
}
