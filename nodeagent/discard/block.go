package discard

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

var (
	// iscsiSession matches the session in the sysfs path of a disk of the kernel's software initiator.
	iscsiSession = regexp.MustCompile(`^.*/devices/platform/host\d+/session\d+/`)
	// hostBusAdapter matches the paths of Fibre Channel disks, and of iSCSI disks behind an offloading adapter.
	hostBusAdapter = regexp.MustCompile(`/host\d+/(rport-|session)`)
	// localVirtualDisk matches the names of RAM disks, ZFS volumes, and device mapper devices with nothing below them.
	localVirtualDisk = regexp.MustCompile(`^(ram|zram|zd|dm-)\d`)
)

// blockDeviceNumber returns MAJOR:MINOR of a block device file, or "".
func blockDeviceNumber(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return ""
	}
	return fmt.Sprintf("%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev))
}

func (h *Host) describeBlockDevice(v Volume, number string, movable bool) (_ Volume, shared bool) {
	dir, err := filepath.EvalSymlinks(h.sysfs + "/dev/block/" + number)
	if number == "" || err != nil {
		// A disk file system has lost its disk. Any other has made its device number up, as Lustre does.
		v.Unfilterable = movable || !slices.Contains([]string{"ext4", "xfs", "btrfs"}, v.Type)
		return v, v.Unfilterable
	}
	v.Block = dir
	members := []string{dir}
	if found, _ := filepath.Glob(h.sysfs + "/fs/btrfs/*/devices/" + filepath.Base(dir)); len(found) > 0 {
		members, _ = filepath.Glob(filepath.Dir(found[0]) + "/*")
	}
	for _, member := range members {
		h.addDisks(&v, member, movable)
	}
	return v, len(v.Disks) > 0 || v.Unfilterable
}

// addDisks adds the shared disks at the bottom of the device stack that begins at a path in sysfs.
func (h *Host) addDisks(v *Volume, path string, movable bool) {
	dir, err := filepath.EvalSymlinks(path)
	if err != nil {
		v.Unfilterable = true
		return
	}
	if readAttribute(dir, "partition") != "" {
		dir = filepath.Dir(dir)
	}
	lower, _ := filepath.Glob(dir + "/slaves/*")
	if uuid := readAttribute(dir, "dm/uuid"); strings.HasPrefix(uuid, "mpath-") {
		v.Multipath = append(v.Multipath, uuid)
		v.Unfilterable = v.Unfilterable || len(lower) == 0 // It may queue writes for paths that are not known.
	}
	switch {
	case hasDriver(dir, "drbd"): // It writes to the local replica, and replicates on any port, from any pod or over RDMA.
		v.Unfilterable = true
	case hasDriver(dir, "rbd") && strings.Contains(readAttribute(dir, "device/config_info"), "name="+cephUserPrefix):
	case hasDriver(dir, "rbd") || hasDriver(dir, "nbd"):
		v.UnknownServers = true
	case len(lower) > 0:
		for _, link := range lower {
			h.addDisks(v, link, movable)
		}
		return
	case iscsiSession.MatchString(dir):
		v.addPortals(iscsiSession.FindString(dir))
	case hasDriver(dir, "nvme") && nvmeTransport(dir) == "tcp":
		v.UnknownServers = true // Discovery can add a path at any time.
		for _, controller := range nvmeControllers(dir) {
			address := parseOptions(readAttribute(controller, "address"))
			v.addServer(address["traddr"], cmp.Or(address["trsvcid"], "0"))
		}
	case !movable && h.looksLocal(dir):
		return
	default:
		v.Unfilterable = true
	}
	v.Disks = append(v.Disks, dir)
}

// looksLocal reports whether nothing in sysfs suggests that other hosts can reach a disk.
func (h *Host) looksLocal(dir string) bool {
	switch {
	case hasDriver(dir, "nvme"):
		return nvmeTransport(dir) == "pcie"
	case hasDriver(dir, "loop"):
		m := h.containing(readAttribute(dir, "loop/backing_file"))
		if m == nil {
			return true
		}
		// The path may be from another mount namespace, and lead back to this device here.
		rest := *h
		rest.mounts = slices.DeleteFunc(slices.Clone(h.mounts), func(o *mountinfo.Info) bool { return o == m })
		_, shared := rest.describeMount(m, false)
		return !shared
	case strings.Contains(dir, "/devices/virtual/"):
		return localVirtualDisk.MatchString(filepath.Base(dir))
	}
	return !hostBusAdapter.MatchString(dir)
}

// addPortals adds the portal of a session's login, and the one to which the target may have redirected it.
func (v *Volume) addPortals(session string) {
	connections, _ := filepath.Glob(session + "connection*/iscsi_connection/connection*")
	v.UnknownServers = v.UnknownServers || len(connections) == 0
	for _, c := range connections {
		v.addServer(readAttribute(c, "persistent_address"), readAttribute(c, "persistent_port"))
		if address, port := readAttribute(c, "address"), readAttribute(c, "port"); address != "" && port != "" {
			v.addServer(address, port)
		}
	}
}

// nvmeControllers returns the controllers of a namespace, whose parent is a controller or a subsystem with controllers.
func nvmeControllers(disk string) (controllers []string) {
	parent := filepath.Dir(disk)
	if exists(parent + "/transport") {
		return []string{parent}
	}
	attributes, _ := filepath.Glob(parent + "/nvme*/transport")
	for _, attribute := range attributes {
		controllers = append(controllers, filepath.Dir(attribute))
	}
	return controllers
}

// nvmeTransport returns the transport that all controllers of a namespace have, or "".
func nvmeTransport(disk string) (transport string) {
	for i, controller := range nvmeControllers(disk) {
		own := readAttribute(controller, "transport")
		if i > 0 && own != transport {
			return ""
		}
		transport = own
	}
	return transport
}

func hasDriver(disk, driver string) bool { return strings.HasPrefix(filepath.Base(disk), driver) }

// isDisconnectedWith reports whether disconnecting a disk also disconnects the volume. The namespaces of an NVMe
// subsystem share its controllers.
func (v Volume) isDisconnectedWith(disk string) bool {
	return slices.ContainsFunc(v.Disks, func(own string) bool {
		return own == disk || hasDriver(own, "nvme") && filepath.Dir(own) == filepath.Dir(disk)
	})
}
