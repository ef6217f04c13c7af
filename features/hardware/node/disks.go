package node

import (
	"path/filepath"
	"regexp"
)

// disk is a physical disk of this host.
type disk struct {
	name string // in /dev
	// deviceType is for smartctl, whose own detection can wake a disk.
	deviceType string
	identity
	sysfsDir string
}

// notLocal matches the sysfs paths of iSCSI and Fibre Channel volumes, and of USB devices, which include a BMC's virtual
// media. Some USB bridges reset when they get a SMART command.
var notLocal = regexp.MustCompile(`/(session\d+|rport-[^/]+|usb\d+)/`)

// listDisks returns the SATA, SAS and NVMe disks. It sends no command to them.
func listDisks(sysfs string) (disks []disk) {
	for _, block := range glob(sysfs, "block/sd*") {
		path, err := filepath.EvalSymlinks(block)
		if err != nil || notLocal.MatchString(path) || leadingNumber(attribute(path, "size")) == 0 {
			continue
		}
		dir := filepath.Join(path, "device")
		d := disk{name: filepath.Base(block), deviceType: "scsi", identity: readIdentity(dir), sysfsDir: dir}
		if attribute(dir, "vendor") == "ATA" {
			d.deviceType = "sat"
		}
		disks = append(disks, d)
	}
	for _, dir := range glob(sysfs, "class/nvme/nvme*") {
		if attribute(dir, "transport") == "pcie" {
			disks = append(disks, disk{name: filepath.Base(dir), deviceType: "nvme", identity: readIdentity(dir), sysfsDir: dir})
		}
	}
	return disks
}

// isSuspended reports whether the kernel has stopped the disk. Opening it would start it again.
func (d disk) isSuspended() bool { return attribute(d.sysfsDir, "power/runtime_status") == "suspended" }
