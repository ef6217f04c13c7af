package noded

import (
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// Check tells what is wrong on this host with a configuration that is right by itself. A new node is refused for it.
func Check(c config.Config) error { return check(c, nil) }

// check is Check for a host whose runtime keeps its images in imageDirs.
func check(c config.Config, imageDirs []string) error {
	capacity, _ := c.CapacityList() // checked when the file was read
	reserved, _ := c.ReservedList()
	k := keeping(c, nodeagent.Config{})
	host := node.Config{RootDir: c.StateDir, MaxPods: c.MaxPods, Capacity: capacity, Reserved: reserved, EvictionHard: k.EvictionHard, Eviction: k.Eviction}
	err := errors.Join(node.CheckReserved(host), node.CheckThresholds(host, imageDirs))
	if (k.ProtectMemory || k.ThrottleMemory > 0) && !cgroups.Unified() {
		err = errors.Join(err, errors.New("memoryReservationPolicy and memoryThrottlingFactor need cgroup v2, and this host has v1"))
	}
	if k.LimitedSwap && !cgroups.LimitsSwap() {
		err = errors.Join(err, errors.New("memorySwap.swapBehavior: LimitedSwap needs cgroup v2 and a kernel that counts swap by cgroup, which this host has not: set NoSwap, or boot it so"))
	}
	_, unusable := loadProviders(c)
	return errors.Join(err, unusable, placeable(c))
}

// named refuses a configuration of another node than this host joined as.
func named(c config.Config, name string) error {
	if c.NodeName != "" && c.NodeName != name {
		return fmt.Errorf("nodeName is %s in the configuration, but this host joined as %s: correct the configuration, or run `noded reset` and join again", c.NodeName, name)
	}
	return nil
}

// next looks at what the next start will read: which keys differ from what this noded runs with, what it will do
// without, and why it could not start.
func (d *daemon) next() (changed []string, doubts, err error) {
	c, err := d.load()
	if err != nil {
		return nil, nil, err
	}
	var imageDirs []string
	if d.agent != nil {
		imageDirs = d.agent.ImageDirs()
	}
	all := []error{c.Doubts, check(c, imageDirs)}
	if told := d.told.Load(); told != nil {
		all = append(all, c.Against(*told)...)
	}
	return config.Changed(d.config(), c), errors.Join(all...), errors.Join(named(c, d.name), modes.Usable(c.Proxy.Mode), placeable(c))
}
