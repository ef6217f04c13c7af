// Package cephsite sets up Ceph on the first three hosts of a testbed.
package cephsite

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// DiskDir holds the files that serve as disks.
const DiskDir = "/mnt/ceph-disks"

// mountScript binds DiskDir to a real file system. The rest of a host's disk is an overlay.
const mountScript = "dir=" + DiskDir + `
if ! mountpoint -q $dir; then
  mkdir -p $dir /var/lib/containerd/ceph-disks
  echo "/var/lib/containerd/ceph-disks $dir none bind 0 0" >>/etc/fstab
  systemctl daemon-reload; mount $dir
fi
`

// Memory is the capacity that a node needs to pass the preflight check. RaiseMemoryScript configures it on a host.
const (
	Memory            = "7Gi"
	RaiseMemoryScript = "sed -i 's/memory: 2Gi/memory: " + Memory + "/' /etc/noded/noded.yaml; systemctl restart noded"
)

// AdaptScript silences the monitors' warning about this machine's disk, which the hosts share. It also removes the pauses
// in the recovery of an OSD on a file, which Ceph takes for a hard disk.
const AdaptScript = "ceph config set mon mon_data_avail_warn 1; ceph config set osd osd_recovery_sleep_hdd 0"

// BuildBundle replaces the hosts' repository with a bundle that has Ceph, also for virtual machines with Debian 13.
// Use it as the testbed's BeforeBoot.
func BuildBundle(bed *testbed.Testbed) error {
	return bed.Stream(context.Background(), `rm "$TRIPOD_STATE/repo"; . /etc/os-release
BUNDLE_CEPH=1 BUNDLE_RELEASES=${FLEET_RELEASE:-$VERSION_CODENAME},trixie packaging/build-repo .tripod/deb "$TRIPOD_STATE/repo"`)
}

// EnableCommand returns the command that starts the monitors.
func EnableCommand(bed *testbed.Testbed) string {
	return fmt.Sprintf("controld storage enable %s %s %s", bed.Host(1), bed.Host(2), bed.Host(3))
}

// CreateDisk creates a sparse file in DiskDir.
func CreateDisk(h testbed.Host, name string) error {
	_, err := h.Try(mountScript + "truncate -s 5G " + DiskDir + "/" + name)
	return err
}

// AddDisk creates a disk on a peer, and makes it an OSD.
func AddDisk(h testbed.Host, name string) error {
	if err := CreateDisk(h, name); err != nil {
		return err
	}
	_, err := h.Try(fmt.Sprintf("controld storage disk add --memory 1Gi %s %s/%s", h, DiskDir, name), "The disk is in use")
	return err
}

// Enable sets up Ceph with one disk on each of the three hosts. It does not wait until Ceph is healthy.
func Enable(bed *testbed.Testbed) error {
	hosts := bed.Hosts()[:3]
	for _, h := range hosts {
		wait := fmt.Sprintf("kubectl wait node/%s --for=jsonpath={.status.capacity.memory}=%s --timeout=2m", h, Memory)
		if _, err := h.Try(RaiseMemoryScript + "; " + wait); err != nil {
			return err
		}
	}
	if _, err := hosts[0].Try(EnableCommand(bed) + "; " + AdaptScript); err != nil {
		return err
	}
	for _, h := range hosts {
		if err := AddDisk(h, "first"); err != nil {
			return err
		}
	}
	return nil
}
