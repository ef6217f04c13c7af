package packaging

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestAptCache_DownloadOnly(t *testing.T) {
	prerequisite.Programs(t, "apt-get", "dpkg-deb")
	scripts, err := filepath.Abs("deb")
	must(t, err)
	const fields = "Package: test\nArchitecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n"
	const application = "Tripod-Application: kubernetes 1.37\n"
	for name, c := range map[string]struct {
		command, fields, scripts string
		want                     os.FileMode
	}{
		"install":         {"install test", application, scripts, 0o600},
		"upgrade":         {"dist-upgrade", application, scripts, 0o600},
		"another package": {"install test", "", scripts, 0o644},
		// A package that is removed but not purged leaves its apt configuration, which must not break apt.
		"controld was removed": {"install test", application, "/nonexistent", 0o644},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			writeFile(t, root+"/etc/apt/sources.list", "deb [trusted=yes] copy:"+root+"/repo ./\n")
			writeFile(t, root+"/etc/apt/apt.conf.d/61tripod-applications", strings.ReplaceAll(readFile(t, "deb/61tripod-applications"), "/usr/libexec/controld", c.scripts))
			writeFile(t, root+"/status", fields+"Version: 0\nStatus: install ok installed\n")
			writeFile(t, root+"/apt.conf", fmt.Sprintf("Dir %q; Dir::State::status %q; APT::Sandbox::User \"\"; Debug::NoLocking true;\n", root, root+"/status"))
			for _, dir := range []string{"repo", "etc/apt/preferences.d", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial"} {
				must(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
			}
			buildPackage(t, root+"/repo/test.deb", c.fields, nil)
			deb := readFile(t, root+"/repo/test.deb")
			writeFile(t, root+"/repo/Packages", fmt.Sprintf("%sVersion: 1\nFilename: test.deb\nSize: %d\nSHA256: %x\n", fields, len(deb), sha256.Sum256([]byte(deb))))

			for _, args := range []string{"update", "-y --download-only " + c.command} {
				aptGet := exec.Command("apt-get", strings.Fields(args)...)
				aptGet.Env = append(os.Environ(), "APT_CONFIG="+root+"/apt.conf")
				if out, err := aptGet.CombinedOutput(); err != nil {
					t.Fatalf("apt-get %s: %v\n%s", args, err, out)
				}
			}
			fi, err := os.Stat(root + "/var/cache/apt/archives/test_1_all.deb")
			if must(t, err); fi.Mode() != c.want {
				t.Errorf("got the mode %v, want %v", fi.Mode(), c.want)
			}
		})
	}
}
