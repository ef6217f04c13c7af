package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestApt_RefusesEarlierReleaseOnHardenedPeer(t *testing.T) {
	prerequisite.Programs(t, "apt-get", "dpkg-deb")
	scripts, err := filepath.Abs("deb")
	must(t, err)
	const earlier = "Package: controld\n"
	const hardened = `{"format":1,"profile":"standard"}`
	for name, c := range map[string]struct {
		fields, scripts string
		settings        string // the content of security.json
		wantRefused     bool
	}{
		"hardened":               {earlier, scripts, hardened, true},
		"never hardened":         {earlier, scripts, "", false},
		"restored":               {earlier, scripts, `{"format":1}`, false},
		"release with hardening": {earlier + "Tripod-Security-Format: 1\n", scripts, hardened, false},
		"earlier format":         {earlier + "Tripod-Security-Format: 1\n", scripts, `{"format":2,"profile":"standard"}`, true},
		"another package":        {"Package: other\n", scripts, hardened, false},
		// A downgrade or a removal leaves the apt configuration behind, which must not break apt.
		"script is gone": {earlier, "/nonexistent", hardened, false},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			writeFile(t, root+"/state/peer.json", "{}")
			if c.settings != "" {
				writeFile(t, root+"/state/security.json", c.settings)
			}
			fields := c.fields + "Architecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n"
			writeFile(t, root+"/status", fields+"Version: 2\nStatus: install ok installed\n")
			writeFile(t, root+"/package/DEBIAN/control", fields+"Version: 1\n")
			must(t, os.Chmod(root+"/package/DEBIAN", 0o755))
			mustRun(t, exec.Command("dpkg-deb", "--root-owner-group", "-Znone", "--build", root+"/package", root+"/package.deb"))
			writeFile(t, root+"/bin/controld", "#!/bin/sh\necho 'stateDir: "+root+"/state'\n")
			writeFile(t, root+"/bin/record-dpkg", "#!/bin/sh\necho \"$@\" >>"+root+"/dpkg-calls\n")
			writeFile(t, root+"/dpkg-calls", "")
			writeFile(t, root+"/etc/apt/apt.conf.d/62tripod-downgrade", strings.ReplaceAll(readFile(t, "deb/62tripod-downgrade"), "/usr/libexec/controld", c.scripts))
			writeFile(t, root+"/apt.conf", fmt.Sprintf("Dir %q; Dir::State::status %q; Dir::Bin::dpkg %q; DPkg::Path %q; APT::Sandbox::User \"\"; Debug::NoLocking true;\n",
				root, root+"/status", root+"/bin/record-dpkg", root+"/bin:/usr/bin:/bin"))
			for _, dir := range []string{"etc/apt/preferences.d", "etc/apt/sources.list.d", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial", "var/log/apt"} {
				must(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
			}

			aptGet := exec.Command("apt-get", "install", "-y", "--allow-downgrades", root+"/package.deb")
			aptGet.Env = append(os.Environ(), "APT_CONFIG="+root+"/apt.conf", "PATH="+root+"/bin:"+os.Getenv("PATH"))
			out, err := aptGet.CombinedOutput()
			refused := err != nil && strings.Contains(string(out), "controld snapshot restore")
			unpacked := strings.Contains(readFile(t, root+"/dpkg-calls"), "--unpack")
			if refused != c.wantRefused || unpacked == c.wantRefused {
				t.Errorf("got refused=%t and unpacked=%t, want refused=%t\n%s", refused, unpacked, c.wantRefused, out)
			}
		})
	}
}
