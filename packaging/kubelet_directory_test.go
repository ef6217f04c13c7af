package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestNodedPostrm_MountsInKubeletDirectory(t *testing.T) {
	prerequisite.Namespaces(t)
	prerequisite.Programs(t, "unshare", "mount", "umount")
	postrm, err := os.ReadFile("deb/noded.postrm")
	if err != nil {
		t.Fatal(err)
	}
	const unchanged = "data nested csi own other kubelet: .noded volumeDevices volumes; cache kubernetes.io~csi kubernetes.io~nfs"
	const removed = "data nested csi own other kubelet: volumes; cache kubernetes.io~csi"
	for args, want := range map[string]string{"upgrade 1": unchanged, "remove": unchanged, "purge": removed} {
		root := t.TempDir()
		script := strings.NewReplacer(" /var/", " "+root+"/var/", " /etc/", " "+root+"/etc/", "/run/", "run/", "#DEBHELPER#", "").Replace(string(postrm))
		if strings.Count(script, "/var/")+strings.Count(script, "/etc/") != strings.Count(script, root+"/")*(1+strings.Count(root+"/", "/var/")) {
			t.Fatalf("the script names a path outside of the test's directory:\n%s", script)
		}
		writeFile(t, filepath.Join(root, "postrm"), script)
		c := exec.Command("unshare", "--mount", "sh", "-ec", `
			mount --make-rshared /
			pod=var/lib/kubelet/pods/a other=var/lib/kubelet/pods/b/volumes/kubernetes.io~empty-dir/v
			mkdir -p volume/nested $pod/volumes/kubernetes.io~nfs/v $pod/volumes/kubernetes.io~csi/v $pod/volumeDevices/kubernetes.io~iscsi $other
			mount -t tmpfs tmpfs volume/nested
			mount --rbind volume $pod/volumes/kubernetes.io~nfs/v
			ln -s "$PWD/volume" $pod/volumeDevices/kubernetes.io~iscsi/v
			touch $pod/.noded
			mkdir $pod/volumes/cache; echo own >$pod/volumes/cache/f # an emptyDir, where stateDir is /var/lib/kubelet
			echo data >volume/f; echo nested >volume/nested/f; echo csi >$pod/volumes/kubernetes.io~csi/v/f; echo other kubelet: >$other/f
			sh postrm `+args+`
			echo $(cat volume/f volume/nested/f $pod/volumes/kubernetes.io~csi/v/f $pod/volumes/cache/f $other/f) $(LC_ALL=C ls -A $pod)\; $(ls $pod/volumes)`)
		c.Dir = root
		if out, err := c.CombinedOutput(); strings.TrimSpace(string(out)) != want {
			t.Errorf("postrm %s: got %q, %v, want %q", args, out, err, want)
		}
	}
}
