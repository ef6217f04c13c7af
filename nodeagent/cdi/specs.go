package cdi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	cdiapi "tags.cncf.io/container-device-interface/pkg/cdi"
)

// specSet holds the valid CDI specs of a host.
//
// The library's Cache is not used, because it loads all files in one call. A single file that makes the library panic
// (see readSpec) would then make every device on the node unavailable.
type specSet struct {
	dirs       []string
	specs      []*cdiapi.Spec // in order of increasing priority
	loadErrors []error
}

// loadSpecs loads the spec files in dirs. An invalid file does not affect the devices of other files.
func loadSpecs(dirs []string) specSet {
	set := specSet{dirs: dirs}
	for priority, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			set.loadErrors = append(set.loadErrors, err)
		}
		for _, e := range entries {
			if ext := filepath.Ext(e.Name()); e.IsDir() || ext != ".json" && ext != ".yaml" {
				continue
			}
			path := filepath.Join(dir, e.Name())
			if spec, err := readSpec(path, priority); err == nil {
				set.specs = append(set.specs, spec)
			} else if !errors.Is(err, os.ErrNotExist) { // drivers may remove their files at any time
				set.loadErrors = append(set.loadErrors, fmt.Errorf("%s: %w", path, err))
			}
		}
	}
	return set
}

// readSpec parses and validates a spec file. The library (v1.1.0) panics on a null list entry, such as
// "deviceNodes: [null]", which must not crash noded.
func readSpec(path string, priority int) (spec *cdiapi.Spec, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("invalid CDI spec; check its lists for an empty entry: %v", r)
		}
	}()
	return cdiapi.ReadSpec(path, priority)
}

// find returns the device VENDOR/CLASS=NAME from the spec with the highest priority.
func (s specSet) find(name string) (*cdiapi.Device, error) {
	kind, deviceName, _ := strings.Cut(name, "=")
	var found *cdiapi.Device
	for _, spec := range slices.Backward(s.specs) {
		device := spec.GetDevice(deviceName)
		if spec.Kind != kind || device == nil {
			continue
		}
		if found == nil {
			found = device
		} else if other := found.GetSpec(); other.GetPriority() == spec.GetPriority() {
			return nil, fmt.Errorf("CDI device %s is defined in both %s and %s: remove one", name, spec.GetPath(), other.GetPath())
		}
	}
	if found != nil {
		return found, nil
	}
	dirs := strings.Join(s.dirs, " or ")
	if len(s.loadErrors) > 0 {
		return nil, fmt.Errorf("CDI device %s is not defined by any valid spec file in %s: %w", name, dirs, errors.Join(s.loadErrors...))
	}
	return nil, fmt.Errorf("CDI device %s is not defined by any spec file in %s: the device's driver writes that file, so check the driver's log", name, dirs)
}
