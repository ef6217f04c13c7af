package discard

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

const nasMount = "1 0 0:40 / /mnt/nas rw - nfs4 nas:/host rw,addr=192.0.2.9\n"

// csiMount returns the line of the mount table for the PersistentVolume "pv" of the pod "a".
func csiMount(device, mount string) string {
	return fmt.Sprintf("2 1 %s / /pods/a/volumes/kubernetes.io~csi/pv/mount rw - %s\n", device, mount)
}

func anyUnfilterable(volumes []Volume) bool {
	return slices.ContainsFunc(volumes, func(v Volume) bool { return v.Unfilterable })
}

func TestVolumesOf_UnknownPathIsUnfilterable(t *testing.T) {
	h := fakeHost(t, "")
	for _, c := range []struct {
		name, device, mount  string
		ifMovable, otherwise bool
	}{
		{"SAS disk", "8:64", "ext4 /dev/sde rw", true, false},
		{"SRP disk", "8:80", "ext4 /dev/sdf rw", true, false},
		{"ZFS", "0:50", "zfs tank/pv rw", true, false},
		{"NVMe on PCIe", "259:0", "ext4 /dev/nvme0n1 rw", true, false},
		{"striped over iSCSI and SAS", "254:1", "ext4 /dev/dm-1 rw", true, false},
		{"disk without a sysfs entry", "8:99", "ext4 /dev/sdz rw", true, false},
		{"btrfs without a device file", "0:50", "btrfs /missing rw", true, false},
		{"directory of the host", "8:48", "ext4 /dev/sdd rw", true, false},
		{"Lustre", "1273:181606", "lustre 192.0.2.9@o2ib:/a rw", true, true},
		{"BeeGFS", "0:50", "beegfs beegfs_nodev rw", true, true},
		{"SMB over RDMA", "0:50", "cifs //nas/a rw,addr=192.0.2.9,rdma", true, true},
		{"SMB with several channels", "0:50", "smb3 //nas/a rw,addr=192.0.2.9,multichannel", true, true},
		{"DRBD", "147:0", "ext4 /dev/drbd0 rw", true, true},
		{"a vendor's block driver", "250:0", "ext4 /dev/scinia rw", true, true},
		{"NVMe over TCP and RDMA", "259:3", "ext4 /dev/nvme2n1 rw", true, true},
		{"NVMe without a controller", "259:4", "ext4 /dev/nvme4n1 rw", true, true},
		{"multipath without a path", "254:2", "ext4 /dev/dm-2 rw", true, true},
		{"image file on NFS", "7:1", "ext4 /dev/loop1 rw", true, true},
		{"iSCSI", "254:0", "ext4 /dev/dm-0 rw", false, false},
		{"NVMe over TCP", "259:1", "ext4 /dev/nvme1n1 rw", false, false},
		{"RBD", "251:0", "ext4 /dev/rbd0 rw", false, false},
		{"NBD", "43:0", "ext4 /dev/nbd0 rw", false, false},
		{"NFS", "0:50", "nfs4 nas:/a rw,addr=192.0.2.9", false, false},
		{"SMB", "0:50", "cifs //nas/a rw,addr=192.0.2.9", false, false},
		{"CephFS", "0:50", "ceph 192.0.2.9:/ rw", false, false},
		{"FUSE", "0:50", "fuse.sshfs nas: rw", false, false},
	} {
		h.mounts = parseMounts(t, nasMount+csiMount(c.device, c.mount))
		if got := h.VolumesOf("a", nil, "pv"); len(got) != 1 || anyUnfilterable(got) != c.ifMovable {
			t.Errorf("%s, movable: got %+v, want one volume, unfilterable: %v", c.name, got, c.ifMovable)
		}
		if got := h.VolumesOf("a", nil, "another"); anyUnfilterable(got) != c.otherwise {
			t.Errorf("%s: got %+v, want unfilterable: %v", c.name, got, c.otherwise)
		}
	}
}

func TestVolumesOf_UnfilterableFileSystemOfTheHostIsNotDiscarded(t *testing.T) {
	h := fakeHost(t, "1 0 8:32 / /srv rw - ext4 /dev/sdc rw\n"+csiMount("8:32", "ext4 /dev/sdc rw"))
	got := h.VolumesOf("a", nil, "pv")
	if !anyUnfilterable(got) || len(h.mountsOf(got[0]))+len(got[0].Disks) > 0 || got[0].Overlaps(got[0]) || h.Lingers(got[0]) {
		t.Errorf("got %+v, want an unfilterable volume that refers to no mount or disk", got)
	}
}

func TestVolumesOf_FUSEDependsOnItsDaemon(t *testing.T) {
	for _, c := range []struct {
		network, file string
		want          bool
	}{{"host", "/dev/null", false}, {"pod", "/dev/null", true}, {"host", "/dev/infiniband/uverbs0", true}} {
		h := fakeHost(t, csiMount("0:50", "fuse.s3fs s3fs rw"))
		addProcess(t, h, "7", "pod", "/dev/infiniband/uverbs0")
		addProcess(t, h, "8", c.network, "/dev/fuse", c.file)
		if got := anyUnfilterable(h.VolumesOf("a", nil)); got != c.want {
			t.Errorf("%+v: got unfilterable: %v", c, got)
		}
	}
}

func TestVolumesOf_PNFSBlockLayoutIsUnfilterable(t *testing.T) {
	for layout, want := range map[string]bool{"LAYOUT_SCSI": true, "not configured": false} {
		h := fakeHost(t, csiMount("0:50", "nfs4 nas:/a rw,addr=192.0.2.9"))
		must(t, os.MkdirAll(h.sysfs+"/module/blocklayoutdriver", 0o755))
		must(t, os.Mkdir(h.procfs+"/self", 0o755))
		must(t, os.WriteFile(h.procfs+"/self/mountstats", []byte("device nas:/a mounted on /a with fstype nfs4\n\tnfsv4:\tsessions,pnfs="+layout), 0o644))
		if got := anyUnfilterable(h.VolumesOf("a", nil)); got != want {
			t.Errorf("%s: got unfilterable: %v, want %v", layout, got, want)
		}
	}
}
