// Package cdi injects Container Device Interface (CDI) devices into containers, including on runtimes without CDI
// support.
//
// Drivers describe devices in spec files (SPEC.md in github.com/cncf-tags/container-device-interface). A runtime that
// supports CDI only needs the device names. Other runtimes silently ignore the names, so for them this package loads
// the specs with the CDI library and translates their edits to CRI. Edits that CRI cannot express are rejected.
package cdi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	cdiapi "tags.cncf.io/container-device-interface/pkg/cdi"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// Remedy is the advice for operators when a device needs an edit that CRI cannot express.
const Remedy = "that needs a runtime that does CDI: containerd 2, or 1.7.2 and newer with enable_cdi = true"

// Dirs returns the CDI spec directories in order of increasing precedence.
func Dirs() []string { return []string{"/etc/cdi", "/var/run/cdi"} }

// ContainerEdits holds a container's mounts, devices and other additions, including those of its CDI devices.
type ContainerEdits struct {
	parts.ContainerEdits

	// Without lists the mount options that were dropped because CRI cannot express them. They are only restrictions, so
	// the devices still work.
	Without []string

	env            []*runtimeapi.KeyValue
	additionalGIDs []int64
}

// Apply resolves the CDI devices of a container into a form that the runtime supports. The caller must call Finish on
// the result. Apply does no I/O for a container without CDI devices.
func Apply(ctx context.Context, rt Runtime, dirs []string, in parts.ContainerEdits) (ContainerEdits, error) {
	g := ContainerEdits{ContainerEdits: mergeDeviceNames(in)}
	if len(g.CDI) == 0 {
		return g, nil
	}
	supported, err := supportsCDI(ctx, rt)
	if err != nil {
		return ContainerEdits{}, fmt.Errorf("check whether the runtime supports CDI: %w", err)
	}
	if supported {
		return g, nil
	}
	names := g.CDI
	g.CDI, g.Mounts, g.Devices = nil, slices.Clone(g.Mounts), slices.Clone(g.Devices)
	specs, seen := loadSpecs(dirs), map[string]bool{}
	for _, name := range names {
		d, err := specs.findDevice(name)
		if err != nil {
			return ContainerEdits{}, err
		}
		if !seen[d.specPath] {
			seen[d.specPath] = true
			err = g.addEdits(d.sharedEdits)
		}
		if err == nil {
			err = g.addEdits(d.edits)
		}
		if err != nil {
			return ContainerEdits{}, fmt.Errorf("CDI device %s of %s: %w", name, d.specPath, err)
		}
	}
	return g, nil
}

// mergeDeviceNames returns a copy of in with all CDI device names in one deduplicated list. Older device plugins pass
// the names in annotations.
func mergeDeviceNames(in parts.ContainerEdits) parts.ContainerEdits {
	all := slices.Clone(in.CDI)
	in.CDI, in.Annotations = nil, maps.Clone(in.Annotations)
	for _, key := range slices.Sorted(maps.Keys(in.Annotations)) {
		if strings.HasPrefix(key, cdiapi.AnnotationPrefix) {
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

// Finish adds the supplemental groups and environment variables of the CDI devices to a container's configuration. The
// variables override the pod's, as they do with native CDI support.
func (g ContainerEdits) Finish(cfg *runtimeapi.ContainerConfig) {
	for _, e := range g.env {
		cfg.Envs = append(slices.DeleteFunc(cfg.Envs, func(o *runtimeapi.KeyValue) bool { return o.Key == e.Key }), e)
	}
	for _, gid := range g.additionalGIDs {
		if sc := cfg.Linux.SecurityContext; !slices.Contains(sc.SupplementalGroups, gid) {
			sc.SupplementalGroups = append(slices.Clip(sc.SupplementalGroups), gid)
		}
	}
}
