package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCheckDowngrade_RefusesReleaseWithoutFencingWhileEnabled(t *testing.T) {
	prerequisite.Programs(t, "dpkg-deb")
	for _, c := range []struct {
		field                string
		enabled, wantRefused bool
	}{{"", true, true}, {"", false, false}, {"Tripod-Fencing-Format: 1\n", true, true}, {"Tripod-Fencing-Format: 2\n", true, false}, {"Tripod-Fencing-Format: 10\n", true, false}} {
		root := t.TempDir()
		writeFile(t, root+"/package/DEBIAN/control", "Package: controld\nVersion: 1\nTripod-Security-Format: 1\n"+c.field+
			"Architecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n")
		must(t, os.Chmod(root+"/package/DEBIAN", 0o755))
		mustRun(t, exec.Command("dpkg-deb", "--root-owner-group", "-Znone", "--build", root+"/package", root+"/package.deb"))
		writeFile(t, root+"/bin/controld", fmt.Sprintf("#!/bin/sh\necho '{\"enabled\": %t}'\nexit 2\n", c.enabled))
		writeFile(t, root+"/bin/dpkg-query", "#!/bin/sh\necho 2\n") // the installed package's format
		check := exec.Command("sh", "deb/check-downgrade")
		check.Env, check.Stdin = []string{"PATH=" + root + "/bin:/usr/bin:/bin"}, strings.NewReader(root+"/package.deb\n")
		out, err := check.CombinedOutput()
		if (err != nil) != c.wantRefused || strings.Contains(string(out), "controld fencing disable") != c.wantRefused {
			t.Errorf("%+v: got %v\n%s", c, err, out)
		}
	}
}

func TestCheckDowngrade_RefusesWhileTheUseOfAFeatureIsUnknown(t *testing.T) {
	for _, c := range []struct {
		failing, env        string
		isPeer, wantRefused bool
	}{
		{failing: "fencing", isPeer: true, wantRefused: true},
		{failing: "storage", isPeer: true, wantRefused: true},
		{failing: "nothing", isPeer: true},
		{failing: "fencing"},
		{failing: "fencing", isPeer: true, env: "TRIPOD_SKIP_DOWNGRADE_CHECK=1"},
	} {
		root := t.TempDir()
		if c.isPeer {
			writeFile(t, root+"/peer.json", "{}")
		}
		writeFile(t, root+"/bin/controld", fmt.Sprintf("#!/bin/sh\n[ $1 != %s ] || exit 4\necho 'stateDir: %s'\n", c.failing, root))
		writeFile(t, root+"/bin/dpkg-deb", "#!/bin/sh\ncase $3 in Package) echo controld ;; Tripod-Backup-Format) echo 1 ;; esac\n")
		writeFile(t, root+"/bin/dpkg-query", "#!/bin/sh\necho 1\n") // the installed package's format
		check := exec.Command("sh", "deb/check-downgrade")
		check.Env, check.Stdin = append(strings.Fields(c.env), "PATH="+root+"/bin:/usr/bin:/bin"), strings.NewReader("earlier\n")
		out, err := check.CombinedOutput()
		if (err != nil) != c.wantRefused || strings.Contains(string(out), c.failing+` status" failed`) != c.wantRefused {
			t.Errorf("%+v: got %v\n%s", c, err, out)
		}
	}
}
