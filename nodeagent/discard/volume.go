package discard

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Volume is a file system or a raw block device that another host may use too. It is valid until a reboot.
type Volume struct {
	// Device is MAJOR:MINOR. It and the next two fields are as in the mount table. Type is empty for a raw device.
	Device string `json:"device"`
	Type   string `json:"type,omitempty"`
	Source string `json:"source"`
	// Instance tells an NFS or FUSE file system from a later one that has got the same device number.
	Instance uint64 `json:"instance,omitempty"`
	// Block is the sysfs directory of the block device, if there is one, and Disks are those of the network disks below it.
	Block string   `json:"block,omitempty"`
	Disks []string `json:"disks,omitempty"`
	// Multipath holds the UUIDs of the multipath maps above Disks.
	Multipath []string `json:"multipath,omitempty"`
	// Servers lists where the data goes. Port 0 means any port.
	Servers []netip.AddrPort `json:"servers,omitempty"`
	// UnknownServers means that Servers is incomplete.
	UnknownServers bool `json:"unknownServers,omitempty"`
	// Unfilterable means that the packet filter is not known to stop the writes. Device is empty if the host also uses the
	// file system, so that it must not be discarded.
	Unfilterable bool `json:"unfilterable,omitempty"`
}

// Overlaps reports whether discarding v also discards data of other.
func (v Volume) Overlaps(other Volume) bool {
	return v.Device != "" && v.Device == other.Device && v.Type == other.Type && v.Instance == other.Instance ||
		slices.ContainsFunc(v.Disks, other.isDisconnectedWith)
}

// NeedsRelease reports whether Plan.Release must unmount the volume. An NFS mount stays, because it remains usable and
// its unmount would wait for the server.
func (v Volume) NeedsRelease() bool { return !v.isNFS() }

func (v Volume) isNFS() bool { return v.Type == "nfs" || v.Type == "nfs4" }

// addServer records a server. One on the loopback interface is a proxy for a server that is not known.
func (v *Volume) addServer(address, port string) {
	server, err := netip.ParseAddrPort(net.JoinHostPort(address, port))
	server = netip.AddrPortFrom(server.Addr().WithZone("").Unmap(), server.Port())
	v.UnknownServers = v.UnknownServers || err != nil || server.Addr().IsLoopback()
	if err == nil && !slices.Contains(v.Servers, server) {
		v.Servers = append(v.Servers, server)
	}
}

// stagingPath is part of every path at which a CSI driver stages a volume.
const stagingPath = "/plugins/kubernetes.io/csi/"

var errStillActive = errors.New("it is unmounted, but the kernel still uses it")

// Host is a snapshot of the mount table. Its methods never access a mounted file system, which might hang.
type Host struct {
	mounts               []*mountinfo.Info
	sysfs, procfs, devfs string
	own                  []string // the devices of the host's own file systems
}

// ReadHost reads the mount table. The file systems that hold the root directory and ownDirs never count as volumes, even
// on a host that boots from the network.
func ReadHost(ownDirs ...string) (*Host, error) {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	h := &Host{mounts: mounts, sysfs: "/sys", procfs: "/proc", devfs: "/dev"}
	for _, dir := range append([]string{"/"}, ownDirs...) {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			dir = resolved
		}
		if m := h.containing(dir); m != nil {
			h.own = append(h.own, deviceOf(m))
		}
	}
	return h, nil
}

// Lingers reports whether a volume that its pod has released may still write that pod's data: it is only staged, or its
// last unmount has not completed.
func (h *Host) Lingers(v Volume) bool {
	mounts := h.mountsOf(v)
	if len(mounts) == 0 {
		return h.activeAfterUnmount(v)
	}
	return !slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool { return !strings.Contains(m.Mountpoint, stagingPath) })
}

// activeAfterUnmount reports whether the kernel still has a file system that is not in the mount table. Network file
// systems register for writeback under their device number, or under their type and a serial number.
func (h *Host) activeAfterUnmount(v Volume) bool {
	if v.Block != "" {
		return v.Type != "" && exists(v.Block) && exists(filepath.Join(h.sysfs, "fs", v.Type, filepath.Base(v.Block)))
	}
	if v.Instance != 0 {
		return h.instance(v.Device) == v.Instance
	}
	mounted := map[string]bool{}
	for _, m := range h.mounts {
		if m.FSType == v.Type {
			mounted[deviceOf(m)] = true
		}
	}
	registered, _ := filepath.Glob(h.sysfs + "/class/bdi/" + v.Type + "-*")
	return len(registered) > len(mounted)
}

// instance returns the inode number of a file system's writeback registration, or 0. sysfs does not reuse these numbers.
func (h *Host) instance(device string) uint64 {
	var st unix.Stat_t
	if unix.Stat(h.sysfs+"/class/bdi/"+device, &st) != nil {
		return 0
	}
	return st.Ino
}

func (h *Host) mountsOf(v Volume) []*mountinfo.Info {
	if v.Block != "" && v.Type != "btrfs" {
		if dir, err := filepath.EvalSymlinks(h.sysfs + "/dev/block/" + v.Device); err == nil && dir != v.Block {
			return nil // Another disk has got the device number.
		}
	}
	if v.Instance != 0 && h.instance(v.Device) != v.Instance {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(h.mounts), func(m *mountinfo.Info) bool { return m.FSType != v.Type || deviceOf(m) != v.Device })
}

// containing returns the mount that holds a path, or nil.
func (h *Host) containing(path string) (found *mountinfo.Info) {
	for _, m := range h.mounts {
		if strings.HasPrefix(path+"/", strings.TrimSuffix(m.Mountpoint, "/")+"/") && (found == nil || len(m.Mountpoint) >= len(found.Mountpoint)) {
			found = m
		}
	}
	return found
}

func deviceOf(m *mountinfo.Info) string { return fmt.Sprintf("%d:%d", m.Major, m.Minor) }

func parseOptions(list string) map[string]string {
	options := map[string]string{}
	for option := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(option, "=")
		options[name] = value
	}
	return options
}

// exists returns true when in doubt.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// readAttribute returns a sysfs attribute, or "" if it cannot be read.
func readAttribute(path ...string) string {
	b, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(b))
}
