package cdi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
	specs "tags.cncf.io/container-device-interface/specs-go"
)

// device is what a file says of one.
type device struct {
	path   string
	common *specs.ContainerEdits // for a container with any device of the file
	own    *specs.ContainerEdits
	rival  string // another file of its directory that has it too
}

// files are the devices of all files.
type files struct {
	dirs    []string
	devices map[string]device // by VENDOR/CLASS=NAME
	unread  []error
}

// read reads the files in dirs. One that is of no use costs no device of another.
func read(dirs []string) files {
	f := files{dirs: dirs, devices: map[string]device{}}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			f.unread = append(f.unread, err)
		}
		for _, e := range entries {
			if ext := filepath.Ext(e.Name()); e.IsDir() || ext != ".json" && ext != ".yaml" {
				continue
			}
			path := filepath.Join(dir, e.Name())
			if err := f.add(path); err != nil && !errors.Is(err, os.ErrNotExist) { // drivers remove theirs at any time
				f.unread = append(f.unread, fmt.Errorf("%s: %w", path, err))
			}
		}
	}
	return f
}

func (f files) add(path string) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var spec specs.Spec
	if err := yaml.UnmarshalStrict(b, &spec); err != nil { // a field that is not known here would be dropped
		return err
	}
	if hollow(spec.ContainerEdits) || slices.ContainsFunc(spec.Devices, func(d specs.Device) bool { return hollow(d.ContainerEdits) }) {
		return errors.New("one of its lists has an empty entry") // of which the next call would panic
	}
	if err := specs.ValidateVersion(&spec); err != nil {
		return err
	}
	for i := range spec.Devices {
		name := spec.Kind + "=" + spec.Devices[i].Name
		d := device{path: path, common: &spec.ContainerEdits, own: &spec.Devices[i].ContainerEdits}
		if other, ok := f.devices[name]; ok && filepath.Dir(other.path) == filepath.Dir(path) {
			d.rival = other.path
		}
		f.devices[name] = d
	}
	return nil
}

func hollow(e specs.ContainerEdits) bool {
	return slices.Contains(e.Hooks, nil) || slices.Contains(e.DeviceNodes, nil) || slices.Contains(e.Mounts, nil) || slices.Contains(e.NetDevices, nil)
}

func (f files) find(name string) (device, error) {
	d, ok := f.devices[name]
	switch {
	case !ok && len(f.unread) > 0:
		return d, fmt.Errorf("CDI device %s is in no file of %s that can be read: %w", name, strings.Join(f.dirs, " and "), errors.Join(f.unread...))
	case !ok:
		return d, fmt.Errorf("CDI device %s is in no file of %s: its driver writes that, so look at the driver's log", name, strings.Join(f.dirs, " and "))
	case d.rival != "":
		return d, fmt.Errorf("CDI device %s is in both %s and %s: remove one", name, d.rival, d.path)
	}
	return d, nil
}
