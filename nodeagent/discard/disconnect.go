package discard

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// nbdClearSocket is NBD_CLEAR_SOCK. It also works on a device that was configured through netlink.
const nbdClearSocket = 0xab04

var dmsetup = hosttool.Tool{Name: "dmsetup", Package: "dmsetup"}

// disconnectDisks fails the requests of a volume's disks permanently. discarded lists all volumes that may lose their data.
// RBD has no such operation: even a forced unmap waits for the pending requests.
func (h *Host) disconnectDisks(ctx context.Context, v Volume, discarded []Volume) error {
	var errs []error
	for _, name := range v.multipathMaps() {
		_, err := dmsetup.Run(ctx, "message", name, "0", "fail_if_no_path")
		errs = append(errs, err)
	}
	for _, disk := range v.Disks {
		switch {
		case !exists(disk):
		case iscsiSession.MatchString(disk):
			errs = append(errs, v.deleteISCSIDisk(disk))
		case hasDriver(disk, "nvme") && nvmeTransport(disk) == "tcp":
			errs = append(errs, h.deleteNVMeControllers(disk, discarded))
		case hasDriver(disk, "nbd") && exists(disk+"/pid"):
			errs = append(errs, h.closeNBDConnections(disk))
		}
	}
	return errors.Join(errs...)
}

// deleteISCSIDisk does not affect the other LUNs of the session, which continue when it reconnects.
func (v Volume) deleteISCSIDisk(disk string) error {
	if readAttribute(disk, "device/state") == "running" {
		// Deleting a running disk would wait for a cache flush. The kernel skips that once the session has failed.
		return errors.Join(resetConnections(func(to netip.AddrPort) bool { return matches(v.Servers, to) }),
			fmt.Errorf("the iSCSI session of %s has not failed yet", filepath.Base(disk)))
	}
	return os.WriteFile(disk+"/device/delete", []byte("1"), 0)
}

// deleteNVMeControllers removes every namespace of the subsystem, because the kernel cannot fail the requests of one.
func (h *Host) deleteNVMeControllers(disk string, discarded []Volume) error {
	withOwn := *h
	withOwn.own = nil
	for _, m := range h.mounts {
		other, _ := withOwn.describeMount(m, false)
		if other.isDisconnectedWith(disk) && !slices.ContainsFunc(discarded, func(v Volume) bool { return v.Device == other.Device }) {
			return fmt.Errorf("the file system at %s uses the same NVMe subsystem as %s", m.Mountpoint, filepath.Base(disk))
		}
	}
	var errs []error
	for _, controller := range nvmeControllers(disk) {
		if attribute := controller + "/delete_controller"; exists(attribute) { // It disappears when the deletion begins.
			errs = append(errs, os.WriteFile(attribute, []byte("1"), 0))
		}
	}
	return errors.Join(errs...)
}

func (h *Host) closeNBDConnections(disk string) error {
	device, err := os.Open(filepath.Join(h.devfs, filepath.Base(disk)))
	if err != nil {
		return err
	}
	if err = unix.IoctlSetInt(int(device.Fd()), nbdClearSocket, 0); err != nil {
		err = fmt.Errorf("disconnect %s: %w", device.Name(), err)
	}
	return errors.Join(err, device.Close())
}

// multipathMaps returns the names of the volume's multipath maps that still exist.
func (v Volume) multipathMaps() (names []string) {
	all, _ := filepath.Glob("/sys/block/dm-*/dm")
	for _, dir := range all {
		if slices.Contains(v.Multipath, readAttribute(dir, "uuid")) {
			names = append(names, readAttribute(dir, "name"))
		}
	}
	return names
}

// verifyDisksRemoved also removes the multipath maps, which would otherwise get new paths at the next login.
func (v Volume) verifyDisksRemoved(ctx context.Context) error {
	for _, name := range v.multipathMaps() {
		if _, err := dmsetup.Run(ctx, "remove", "--retry", "--", name); err != nil {
			return err
		}
	}
	for _, disk := range v.Disks {
		if exists(disk) && readAttribute(disk, "size") != "0" { // NBD and loop devices stay, without a size.
			return fmt.Errorf("the disk %s is still connected", filepath.Base(disk))
		}
	}
	return nil
}
