package cdi

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	cdiapi "tags.cncf.io/container-device-interface/pkg/cdi"
	specs "tags.cncf.io/container-device-interface/specs-go"
)

// unsupportedError returns the error for an edit that CRI cannot express.
func unsupportedError(format string, args ...any) error {
	return fmt.Errorf("the spec requests %s; %s", fmt.Sprintf(format, args...), Remedy)
}

// addEdits validates CDI edits and translates them to CRI. They replace existing entries with the same path or name.
func (g *ContainerEdits) addEdits(e *specs.ContainerEdits) error {
	switch {
	case len(e.Hooks) > 0:
		return unsupportedError("a hook (%s)", e.Hooks[0].Path)
	case len(e.NetDevices) > 0:
		return unsupportedError("netDevices")
	case e.IntelRdt != nil:
		return unsupportedError("intelRdt")
	}
	if err := (&cdiapi.ContainerEdits{ContainerEdits: e}).Validate(); err != nil {
		return err
	}
	for _, v := range e.Env {
		name, value, _ := strings.Cut(v, "=")
		g.env = append(g.env, &runtimeapi.KeyValue{Key: name, Value: []byte(value)})
	}
	for _, n := range e.DeviceNodes {
		d, err := criDevice(n)
		if err != nil {
			return err
		}
		g.Devices = append(slices.DeleteFunc(g.Devices, func(o *runtimeapi.Device) bool { return samePath(o.ContainerPath, d.ContainerPath) }), d)
	}
	for _, mount := range e.Mounts {
		m, dropped, err := criMount(mount)
		if err != nil {
			return err
		}
		g.Mounts = append(slices.DeleteFunc(g.Mounts, func(o *runtimeapi.Mount) bool { return samePath(o.ContainerPath, m.ContainerPath) }), m)
		g.Without = slices.Compact(slices.Sorted(slices.Values(append(g.Without, dropped...))))
	}
	for _, gid := range e.AdditionalGIDs {
		if gid != 0 { // the CDI specification says to ignore GID 0
			g.additionalGIDs = append(g.additionalGIDs, int64(gid))
		}
	}
	return nil
}

func samePath(a, b string) bool { return filepath.Join("/", a) == filepath.Join("/", b) }

// criDevice translates a device node. CRI can only replicate a device node that exists on the host.
func criDevice(n *specs.DeviceNode) (*runtimeapi.Device, error) {
	d := &runtimeapi.Device{ContainerPath: n.Path, HostPath: cmp.Or(n.HostPath, n.Path), Permissions: cmp.Or(n.Permissions, "rwm")}
	var st unix.Stat_t
	if err := unix.Stat(d.HostPath, &st); err != nil {
		if n.Major != 0 {
			return nil, unsupportedError("a device node by major and minor number that does not exist on the host at %s", d.HostPath)
		}
		return nil, fmt.Errorf("device node %s: %w", d.HostPath, err)
	}
	kind := map[uint32]string{unix.S_IFCHR: "c", unix.S_IFBLK: "b"}[st.Mode&unix.S_IFMT]
	switch {
	case n.Permissions == cdiapi.NoPermissions:
		return nil, unsupportedError("the permissions %q for %s", n.Permissions, n.Path)
	case kind == "":
		return nil, unsupportedError("%s as a device node, which is neither a character nor a block device", d.HostPath)
	case n.Type != "" && strings.Replace(n.Type, "u", "c", 1) != kind,
		n.Major != 0 && (n.Major != int64(unix.Major(st.Rdev)) || n.Minor != int64(unix.Minor(st.Rdev))):
		return nil, unsupportedError("a different type or device number for %s than the host's %s", n.Path, d.HostPath)
	case n.FileMode != nil && uint32(n.FileMode.Perm()) != st.Mode&0o777, n.UID != nil && *n.UID != st.Uid, n.GID != nil && *n.GID != st.Gid:
		return nil, unsupportedError("a different mode or owner for %s than the host's %s", n.Path, d.HostPath)
	}
	return d, nil
}

// criMount translates a mount and returns the options that it had to drop. CRI supports only bind mounts.
func criMount(mount *specs.Mount) (m *runtimeapi.Mount, dropped []string, err error) {
	if mount.Type != "" && mount.Type != "bind" && !slices.Contains(mount.Options, "bind") && !slices.Contains(mount.Options, "rbind") {
		return nil, nil, unsupportedError("a mount of type %s at %s", mount.Type, mount.ContainerPath)
	}
	if _, err := os.Stat(mount.HostPath); err != nil { // the runtime would create an empty directory instead of failing
		return nil, nil, fmt.Errorf("mount at %s: %w", mount.ContainerPath, err)
	}
	m = &runtimeapi.Mount{HostPath: mount.HostPath, ContainerPath: mount.ContainerPath}
	for _, o := range mount.Options {
		switch o {
		case "bind", "rbind", "suid", "dev", "exec", "defaults":
		case "ro", "rw":
			m.Readonly = o == "ro"
		case "private", "rprivate":
			m.Propagation = runtimeapi.MountPropagation_PROPAGATION_PRIVATE
		case "slave", "rslave":
			m.Propagation = runtimeapi.MountPropagation_PROPAGATION_HOST_TO_CONTAINER
		case "shared", "rshared":
			m.Propagation = runtimeapi.MountPropagation_PROPAGATION_BIDIRECTIONAL
		case "nosuid", "nodev", "noexec", "noatime", "nodiratime", "relatime":
			dropped = append(dropped, o)
		default:
			return nil, nil, unsupportedError("the option %s for its mount at %s", o, mount.ContainerPath)
		}
	}
	return m, dropped, nil
}
