package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Purging noded keeps and reports local volumes, and removes everything else.
func TestNodedPurge_KeepsOnlyVolumes(t *testing.T) {
	prerequisite.Namespaces(t)
	prerequisite.Programs(t, "unshare", "mount")
	b, err := os.ReadFile("deb/noded.postrm")
	if err != nil {
		t.Fatal(err)
	}
	for file, keeps := range map[string]bool{
		"var/lib/noded/disks/volumes/pvc-1/disk": true, "var/lib/noded/disks/snapshots/s/disk": true,
		"var/lib/noded/disks/trash/pvc-2/disk": true,
		"var/lib/noded/disks/pool.json":        false, "var/lib/noded/pods/x/f": false, "etc/noded/joined.json": false,
		"var/lib/noded/networks.json": false, "var/lib/noded/.bgp.json.1": false,
	} {
		root := t.TempDir()
		for _, dir := range []string{"var/lib/noded/disks/volumes", "var/lib/noded/disks/snapshots", "var/lib/noded/disks/trash", "var/lib/kubelet/plugins/disks.tripod.dev", "var/lib/kubelet/plugins_registry",
			"var/lib/kubelet/pods", "etc/noded", filepath.Dir(file)} {
			if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(root, file), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		// Redirect the script's paths into the temporary directory.
		s := strings.NewReplacer(" /var/", " "+root+"/var/", "e /var/", "e "+root+"/var/", " /etc/", " "+root+"/etc/", "#DEBHELPER#", "").Replace(string(b))
		if rest := strings.ReplaceAll(s, root, ""); strings.Count(rest, "/var/")+strings.Count(rest, "/etc/") != strings.Count(s, root+"/var/")+strings.Count(s, root+"/etc/") {
			t.Fatalf("the script names a path that would not be kept inside the test's own tree:\n%s", s)
		}
		c := exec.Command("sh", "-s", "purge")
		c.Stdin = strings.NewReader(s)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("purge: %v\n%s", err, out)
		}
		_, err = os.Stat(filepath.Join(root, file))
		if kept := err == nil; kept != keeps || strings.Contains(string(out), "local PersistentVolumes are kept") != keeps {
			t.Errorf("purge with %s: got kept=%v, want %v; output: %q", file, kept, keeps, out)
		}
		for _, dir := range []string{"var/lib/noded", "var/lib/kubelet"} {
			if _, err := os.Stat(filepath.Join(root, dir)); err == nil && (!keeps || dir != "var/lib/noded") {
				t.Errorf("purge with %s leaves %s", file, dir)
			}
		}
	}
}
