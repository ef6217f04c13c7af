package discard

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// localTypes are the file systems that show neither a block device nor a server.
var localTypes = []string{
	"tmpfs", "ramfs", "rootfs", "devtmpfs", "hugetlbfs", "overlay", "erofs", "zfs", "proc", "sysfs", "cgroup", "cgroup2", "nsfs", "bpf",
	"binfmt_misc", "configfs", "debugfs", "devpts", "efivarfs", "fuse.lxcfs", "fusectl", "mqueue", "pstore", "resctrl", "securityfs", "selinuxfs", "tracefs",
}

// VolumesOf returns the shared volumes that are mounted for a pod, and those among its raw block devices.
//
// movable names the pod's CSI PersistentVolumes that another node can use. A LUN in a shared SAS enclosure looks like a
// local disk, so such a volume is Unfilterable unless all its data is known to pass the packet filter.
func (h *Host) VolumesOf(podUID string, devices []string, movable ...string) []Volume {
	var volumes []Volume
	add := func(v Volume, shared bool) {
		if shared && !slices.ContainsFunc(volumes, func(o Volume) bool { return o.Device == v.Device && o.Unfilterable == v.Unfilterable }) {
			volumes = append(volumes, v)
		}
	}
	// A driver publishes a file system at NAME/mount, and a device at NAME/POD-UID.
	isMovable := func(path string) bool { return slices.Contains(movable, filepath.Base(filepath.Dir(path))) }
	dir := "/" + podUID + "/volumes/"
	for _, m := range h.mounts {
		if strings.Contains(m.Mountpoint, dir) {
			v, shared := h.describeMount(m, isMovable(m.Mountpoint))
			if v.Unfilterable && h.mountedOutsidePods(v.Device) {
				v = Volume{Source: v.Source, Unfilterable: true}
			}
			add(v, shared)
		}
	}
	for _, path := range devices {
		if number := blockDeviceNumber(path); number != "" {
			add(h.describeBlockDevice(Volume{Device: number, Source: path}, number, isMovable(path)))
		}
	}
	return volumes
}

// IsShared reports whether an absolute path of the host lies on a writable network file system or network disk.
func (h *Host) IsShared(path string) bool {
	const maxLinks = 40
	// filepath.EvalSymlinks would access the shared file system, which might hang.
	dir, names := "/", strings.Split(path, "/")
	for links := 0; len(names) > 0 && links < maxLinks; {
		next := filepath.Join(dir, names[0])
		names = names[1:]
		if m := h.containing(next); m != nil {
			if v, shared := h.describeMount(m, false); shared || len(v.Servers) > 0 {
				_, shared = h.describeMount(h.containing(filepath.Join(next, filepath.Join(names...))), false)
				return shared
			}
		}
		target, err := os.Readlink(next)
		if err != nil { // It is not a symbolic link, or does not exist yet.
			dir = next
			continue
		}
		if filepath.IsAbs(target) {
			dir = "/"
		}
		links, names = links+1, append(strings.Split(target, "/"), names...)
	}
	number := blockDeviceNumber(dir)
	_, shared := h.describeBlockDevice(Volume{}, number, false)
	return number != "" && shared
}

// hasFilteredMounts reports whether a volume behind the packet filter is still mounted or staged for any pod.
func (h *Host) hasFilteredMounts() bool {
	return slices.ContainsFunc(h.mounts, func(m *mountinfo.Info) bool {
		if !isPodMount(m) {
			return false
		}
		v, shared := h.describeMount(m, false)
		return shared && (v.UnknownServers || len(v.Servers) > 0)
	})
}

func isPodMount(m *mountinfo.Info) bool {
	return strings.Contains(m.Mountpoint, "/volumes/") || strings.Contains(m.Mountpoint, "/subpaths/") || strings.Contains(m.Mountpoint, stagingPath)
}

func (h *Host) mountedOutsidePods(device string) bool {
	return slices.Contains(h.own, device) || slices.ContainsFunc(h.mounts, func(m *mountinfo.Info) bool { return deviceOf(m) == device && !isPodMount(m) })
}

func (h *Host) describeMount(m *mountinfo.Info, movable bool) (v Volume, shared bool) {
	v = Volume{Device: deviceOf(m), Type: m.FSType, Source: m.Source}
	switch {
	case slices.Contains(localTypes, m.FSType) || slices.Contains(h.own, v.Device):
		v.Unfilterable = movable
		return v, movable
	case m.FSType == "btrfs": // Its device number is not that of its disk.
		return h.describeBlockDevice(v, blockDeviceNumber(m.Source), movable)
	case m.Major != 0:
		return h.describeBlockDevice(v, v.Device, movable)
	}
	v.Instance = h.instance(v.Device)
	options := parseOptions(m.VFSOptions)
	if v.isNFS() {
		return h.describeNFS(v, options)
	}
	if h.isStagedByCephDriver(m) {
		return v, true
	}
	v.UnknownServers = true
	switch {
	case m.FSType == "ceph": // The kernel's client has only TCP.
	case m.FSType == "cifs" || m.FSType == "smb3":
		_, rdma := options["rdma"]
		_, multichannel := options["multichannel"] // Further channels use RDMA wherever the server offers it.
		adapters, _ := filepath.Glob(h.sysfs + "/class/infiniband/*")
		v.Unfilterable = rdma || multichannel && len(adapters) > 0
	case isFUSE(m):
		v.Unfilterable = h.fuseBypassesFilter()
	default:
		v.Unfilterable = true
	}
	return v, true
}

func (h *Host) describeNFS(v Volume, options map[string]string) (_ Volume, writable bool) {
	port := "0" // NFSv3 asks the server for its ports.
	if v.Type == "nfs4" {
		port = cmp.Or(options["port"], "2049")
	}
	v.addServer(options["addr"], port)
	v.Unfilterable = strings.HasPrefix(options["proto"], "rdma") || v.Type == "nfs4" && h.hasBlockLayout(v.Source)
	// With pNFS or session trunking, the server names further addresses. The kernel loads a layout driver on demand.
	layoutDrivers, _ := filepath.Glob(h.sysfs + "/module/nfs_layout_*")
	v.UnknownServers = v.UnknownServers || v.Type == "nfs4" && len(layoutDrivers) > 0 || options["max_connect"] != ""
	_, readOnly := options["ro"]
	return v, !readOnly
}

// hasBlockLayout reports whether the pNFS client may write an export's data directly to the server's disks.
func (h *Host) hasBlockLayout(source string) bool {
	if !exists(h.sysfs + "/module/blocklayoutdriver") {
		return false
	}
	for entry := range strings.SplitSeq("\n"+readAttribute(h.procfs, "self/mountstats"), "\ndevice ") {
		if strings.HasPrefix(entry, source+" ") {
			return strings.Contains(entry, "pnfs=LAYOUT_BLOCK_VOLUME") || strings.Contains(entry, "pnfs=LAYOUT_SCSI")
		}
	}
	return true
}
