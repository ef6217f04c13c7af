package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// settle takes out of a valid configuration what has no effect, or not the one it looks
// like, and notes it in Doubts.
func (c Config) settle(doubts ...error) Config {
	doubt := func(key, format string, args ...any) { doubts = append(doubts, fmt.Errorf(key+": "+format, args...)) }
	absolute := func(key string, path *string) {
		if *path != "" && !filepath.IsAbs(*path) {
			doubt(key, "%q is not an absolute path: begin it with /", *path)
			*path = filepath.Join("/", *path) // where systemd starts noded
		}
	}
	absolute("stateDir", &c.StateDir)
	absolute("imagesDir", &c.ImagesDir)
	absolute("network.cniConfDir", &c.Network.CNIConfDir)
	c.Network.CNIBinDirs = slices.Clone(c.Network.CNIBinDirs)
	for i := range c.Network.CNIBinDirs {
		absolute("network.cniBinDirs", &c.Network.CNIBinDirs[i])
	}

	var taints []string
	given := map[string]bool{} // key and effect
	for _, t := range c.Taints {
		kv, effect, _ := strings.Cut(t, ":")
		key, _, _ := strings.Cut(kv, "=")
		if given[key+":"+effect] {
			doubt("taints", "%s:%s is given twice: a node has one taint of a key with an effect", key, effect)
			continue
		}
		given[key+":"+effect] = true
		taints = append(taints, t)
	}
	if len(taints) < len(c.Taints) {
		c.Taints = taints
	}

	c.Labels = maps.Clone(c.Labels)
	for _, k := range slices.Sorted(maps.Keys(c.Labels)) {
		if !node.MayLabel(k) {
			doubt("labels", "the cluster does not let a node give itself %s: take it out of the file, and when the node has joined, run `kubectl label node %s %s=%s`", k, cmp.Or(c.NodeName, "NODE"), k, c.Labels[k])
			delete(c.Labels, k)
		}
	}
	c, implausible := c.withPlausibleThresholds()
	c.Doubts = errors.Join(append(doubts, implausible...)...)
	return c
}
