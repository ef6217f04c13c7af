// Package cdi brings devices that are named by the Container Device Interface into
// containers, whatever the runtime.
//
// Drivers describe such devices in files (github.com/cncf-tags/container-device-interface,
// SPEC.md), and a runtime that knows CDI is given their names. One that does not would drop
// the names in silence. For it, this package reads the files and says the same in CRI's own
// terms; what CRI has no terms for is refused.
package cdi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// Remedy is what an operator does about all that CRI cannot say.
const Remedy = "that needs a runtime that does CDI: containerd 2, or 1.7.2 and newer with enable_cdi = true"

// Dirs are where drivers put their files. A later one has precedence.
func Dirs() []string { return []string{"/etc/cdi", "/var/run/cdi"} }

// Gets is what a container gets, its CDI devices included.
type Gets struct {
	parts.Gets
	// Without are the options of mounts that the container will not have. They restrict, and
	// the devices work without.
	Without []string

	env    []*runtimeapi.KeyValue
	groups []int64
}

// Apply returns what a container gets, so that the runtime understands it. Finish must
// follow. A container without CDI devices costs nothing.
func Apply(ctx context.Context, rt Runtime, dirs []string, in parts.Gets) (Gets, error) {
	g := Gets{Gets: named(in)}
	if len(g.CDI) == 0 {
		return g, nil
	}
	does, err := doesCDI(ctx, rt)
	if err != nil {
		return Gets{}, fmt.Errorf("ask the runtime whether it does CDI: %w", err)
	}
	if does {
		return g, nil
	}
	names := g.CDI
	g.CDI, g.Mounts, g.Devices = nil, slices.Clone(g.Mounts), slices.Clone(g.Devices)
	files, seen := read(dirs), map[string]bool{}
	for _, name := range names {
		d, err := files.find(name)
		if err != nil {
			return Gets{}, err
		}
		if !seen[d.path] {
			seen[d.path] = true
			err = g.edit(d.common)
		}
		if err == nil {
			err = g.edit(d.own)
		}
		if err != nil {
			return Gets{}, fmt.Errorf("CDI device %s of %s: %w", name, d.path, err)
		}
	}
	return g, nil
}

// named returns in with all its CDI devices in one list, each once. Older device plugins name them in annotations.
func named(in parts.Gets) parts.Gets {
	all := slices.Clone(in.CDI)
	in.CDI, in.Annotations = nil, maps.Clone(in.Annotations)
	for _, key := range slices.Sorted(maps.Keys(in.Annotations)) {
		if strings.HasPrefix(key, "cdi.k8s.io/") {
			all = append(all, strings.Split(in.Annotations[key], ",")...)
			delete(in.Annotations, key)
		}
	}
	for _, name := range all {
		if !slices.Contains(in.CDI, name) {
			in.CDI = append(in.CDI, name)
		}
	}
	return in
}

// Finish adds to a container's configuration what parts.Gets has no place for: groups, and
// variables that go before the pod's own, as they do where the runtime does CDI.
func (g Gets) Finish(cfg *runtimeapi.ContainerConfig) {
	for _, e := range g.env {
		cfg.Envs = append(slices.DeleteFunc(cfg.Envs, func(o *runtimeapi.KeyValue) bool { return o.Key == e.Key }), e)
	}
	for _, gid := range g.groups {
		if sc := cfg.Linux.SecurityContext; !slices.Contains(sc.SupplementalGroups, gid) {
			sc.SupplementalGroups = append(slices.Clip(sc.SupplementalGroups), gid)
		}
	}
}
