package discard

import (
	"os"
	"path/filepath"
	"testing"
)

func TestVolumesOf_OnlyTheBuiltInCephDriverNeedsNoFilter(t *testing.T) {
	for _, driver := range []string{"ceph.tripod.dev", "cephfs.csi.ceph.com"} {
		const mount = "ceph 192.0.2.9:/ rw"
		h := fakeHost(t, csiMount("0:50", mount)+"3 1 0:50 / /var/lib/kubelet/plugins/kubernetes.io/csi/"+driver+"/1/globalmount rw - "+mount+"\n")
		if got := h.VolumesOf("a", nil, "pv"); len(got) != 1 || got[0].Unfilterable || got[0].UnknownServers != (driver != "ceph.tripod.dev") {
			t.Errorf("%s: got %+v", driver, got)
		}
	}
	for _, user := range []string{"tripod.pvc-1.id.node", "csi-rbd-node"} {
		h := fakeHost(t, csiMount("251:0", "ext4 /dev/rbd0 rw"))
		device := filepath.Join(h.sysfs, "devices/rbd/0/block/rbd0/device")
		must(t, os.MkdirAll(device, 0o700))
		must(t, os.WriteFile(device+"/config_info", []byte("192.0.2.9:3300 name="+user+",noshare pool data -\n"), 0o600))
		if got := h.VolumesOf("a", nil, "pv"); len(got) != 1 || got[0].Unfilterable || got[0].UnknownServers != (user == "csi-rbd-node") {
			t.Errorf("%s: got %+v", user, got)
		}
	}
}
