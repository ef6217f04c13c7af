package discard

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

const rootMount = "9 0 8:0 / / rw - ext4 /dev/sda rw\n"

func TestIsShared_PathsOfTheHost(t *testing.T) {
	h, dir := fakeHost(t, rootMount+nasMount+"3 1 0:41 / /mnt/nas/scratch rw - tmpfs tmpfs rw\n"), t.TempDir()
	must(t, errors.Join(os.Symlink("/mnt/nas", dir+"/absolute"), os.Symlink("absolute", dir+"/relative"), os.Symlink("cycle", dir+"/cycle")))
	for path, want := range map[string]bool{
		"/mnt/nas/db": true, dir + "/relative/db": true, dir + "/new": false, dir + "/cycle": false, "/mnt/nas/scratch/db": false,
	} {
		if got := h.IsShared(path); got != want {
			t.Errorf("%s: got %v, want %v", path, got, want)
		}
	}
}

func TestHasFilteredMounts_OnlyNetworkVolumesOfPods(t *testing.T) {
	for table, want := range map[string]bool{nasMount + csiMount("8:0", "ext4 /dev/sda rw"): false, csiMount("8:16", "ext4 /dev/sdb rw"): true} {
		if got := fakeHost(t, table).hasFilteredMounts(); got != want {
			t.Errorf("%s: got %v, want %v", table, got, want)
		}
	}
}

func TestDisconnectDisks_NVMeSubsystemOnlyWithAllItsUsers(t *testing.T) {
	h := fakeHost(t, csiMount("259:1", "ext4 /dev/nvme1n1 rw")+"3 1 259:2 / /pods/b/volumes/data rw - ext4 /dev/nvme1n2 rw\n")
	a, b := h.VolumesOf("a", nil)[0], h.VolumesOf("b", nil)[0]
	deleted := func() bool { return readAttribute(a.Block, "../nvme1/delete_controller") == "1" }
	if !a.Overlaps(b) {
		t.Error("two namespaces of one subsystem do not overlap")
	}
	if err := h.disconnectDisks(t.Context(), a, []Volume{a}); err == nil || deleted() {
		t.Errorf("with another user: got %v, deleted: %v, want a refusal", err, deleted())
	}
	if err := h.disconnectDisks(t.Context(), a, []Volume{a, b}); err != nil || !deleted() {
		t.Errorf("got %v, deleted: %v, want the controller deleted", err, deleted())
	}
}

func TestDisconnectDisks_NBDOnlyWhileConnected(t *testing.T) {
	h := fakeHost(t, csiMount("43:0", "ext4 /dev/nbd0 rw"))
	volumes := h.VolumesOf("a", nil)
	must(t, os.WriteFile(h.devfs+"/nbd0", nil, 0o600))
	if err := h.disconnectDisks(t.Context(), volumes[0], volumes); !errors.Is(err, unix.ENOTTY) {
		t.Errorf("got %v, want the error of an ioctl on the fake device", err)
	}
	must(t, os.Remove(volumes[0].Block+"/pid"))
	must(t, h.disconnectDisks(t.Context(), volumes[0], volumes))
}

func TestSyncEach_BlockedFileSystemDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		synced := make(chan string, 2)
		err := fakeHost(t, nasMount+rootMount).syncEach(t.Context(), func(dir string) error {
			if dir == "/mnt/nas" {
				<-t.Context().Done()
			}
			synced <- dir
			return nil
		})
		if len(synced) != 1 || err == nil || !strings.Contains(err.Error(), "/mnt/nas") {
			t.Errorf("got %d synced file systems and %v, want the root synced and an error about /mnt/nas", len(synced), err)
		}
	})
}
