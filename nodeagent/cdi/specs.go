package cdi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	specs "tags.cncf.io/container-device-interface/specs-go"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// device is the definition of one CDI device.
type device struct {
	specPath            string                // the spec file
	sharedEdits         *specs.ContainerEdits // applied once for all devices of the spec
	edits               *specs.ContainerEdits
	conflictingSpecPath string // another spec file in the same directory that defines the device
}

// specSet holds the CDI devices of a host.
//
// It uses the library's validators directly, because Cache and ReadSpec (v1.1.0) panic on a null list entry
// and on a valid one-letter vendor or class name.
type specSet struct {
	dirs       []string
	devices    map[string]device // by VENDOR/CLASS=NAME
	loadErrors []error
}

// loadSpecs loads the spec files in dirs. An invalid file does not affect the devices of other files.
func loadSpecs(dirs []string) specSet {
	set := specSet{dirs: dirs, devices: map[string]device{}}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			set.loadErrors = append(set.loadErrors, err)
		}
		for _, e := range entries {
			if ext := filepath.Ext(e.Name()); e.IsDir() || ext != ".json" && ext != ".yaml" {
				continue
			}
			path := filepath.Join(dir, e.Name())
			if err := set.loadFile(path); err != nil && !errors.Is(err, os.ErrNotExist) { // drivers may remove their files at any time
				set.loadErrors = append(set.loadErrors, fmt.Errorf("%s: %w", path, err))
			}
		}
	}
	return set
}

// loadFile adds the devices of one spec file. Their edits are validated only when a container uses them.
func (s specSet) loadFile(path string) error {
	content, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil {
		return err
	}
	// Unlike the library's parser, this accepts a field name in any case, as the one in older runtimes does.
	var spec *specs.Spec
	if err := yamlfile.UnmarshalStrict(content, &spec); err != nil {
		return fmt.Errorf("parse the spec: %w", err)
	}
	if spec == nil {
		return errors.New("the spec is empty")
	}
	if hasNullEntry(spec.ContainerEdits) || slices.ContainsFunc(spec.Devices, func(d specs.Device) bool { return hasNullEntry(d.ContainerEdits) }) {
		return errors.New("a list in the spec has an empty entry") // the validators would panic
	}
	if err := specs.ValidateVersion(spec); err != nil {
		return err
	}
	for _, entry := range spec.Devices {
		name := spec.Kind + "=" + entry.Name
		d := device{specPath: path, sharedEdits: &spec.ContainerEdits, edits: &entry.ContainerEdits}
		if other, ok := s.devices[name]; ok && filepath.Dir(other.specPath) == filepath.Dir(path) {
			d.conflictingSpecPath = other.specPath
		}
		s.devices[name] = d
	}
	return nil
}

func hasNullEntry(e specs.ContainerEdits) bool {
	return slices.Contains(e.Hooks, nil) || slices.Contains(e.DeviceNodes, nil) || slices.Contains(e.Mounts, nil) || slices.Contains(e.NetDevices, nil)
}

// findDevice returns the device with the fully qualified name VENDOR/CLASS=NAME.
func (s specSet) findDevice(name string) (*device, error) {
	if d, ok := s.devices[name]; ok {
		if d.conflictingSpecPath != "" {
			return nil, fmt.Errorf("CDI device %s is defined in both %s and %s: remove one", name, d.conflictingSpecPath, d.specPath)
		}
		return &d, nil
	}
	dirs := strings.Join(s.dirs, " or ")
	if len(s.loadErrors) > 0 {
		return nil, fmt.Errorf("CDI device %s is not defined by any valid spec file in %s: %w", name, dirs, errors.Join(s.loadErrors...))
	}
	return nil, fmt.Errorf("CDI device %s is not defined by any spec file in %s: the device's driver writes that file, so check the driver's log", name, dirs)
}
