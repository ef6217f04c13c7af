package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/release"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// The package versions of the last two releases, and one after them.
const (
	belowFloor = "0.1.0~2203"
	atFloor    = "0.2.0+git20270104222146"
	aboveFloor = "0.3.0"
)

// upgradedPackages are those that `controld upgrade` installs.
var upgradedPackages = []string{"controld", "noded", "kubectl", "tripod-kubectl"}

const keyringPackage = "tripod-archive-keyring"

// floorHost is a directory in which the real apt and dpkg install packages.
type floorHost struct {
	t    *testing.T
	root string
}

func newFloorHost(t *testing.T) floorHost {
	prerequisite.Programs(t, "apt-get", "dpkg", "dpkg-deb")
	h := floorHost{t, t.TempDir()}
	for _, dir := range []string{"etc/apt/apt.conf.d", "etc/apt/preferences.d", "etc/apt/sources.list.d", "var/lib/apt/lists/partial",
		"var/cache/apt/archives/partial", "var/log/apt"} {
		must(t, os.MkdirAll(filepath.Join(h.root, dir), 0o755))
	}
	writeFile(t, h.root+"/var/lib/dpkg/status", "")
	writeFile(t, h.root+"/apt.conf", fmt.Sprintf(`Dir "%[1]s"; Dir::State::status "%[1]s/var/lib/dpkg/status"; APT::Sandbox::User "";
		Debug::NoLocking true; Dpkg::Use-Pty false; DPkg::Path "%[1]s/fake:/usr/sbin:/usr/bin:/sbin:/bin";
		DPkg::Options { "--root=%[1]s"; "--log=%[1]s/log"; "--force-script-chrootless"; "--force-not-root"; "--force-unsafe-io"; };`, h.root))
	h.setCluster("", "")
	return h
}

// setCluster sets what `controld status` prints for the peers, and kubectl for the nodes.
func (h floorHost) setCluster(peers, nodes string) {
	writeFile(h.t, h.root+"/fake/controld", "#!/bin/sh\n[ $1 != config ] || exec echo 'stateDir: "+h.root+"'\necho '"+peers+"'\nexit 2\n")
	writeFile(h.t, h.root+"/fake/tripod-kubectl", "#!/bin/sh\necho '"+nodes+"'\n")
}

func (h floorHost) aptGet(args ...string) (string, error) {
	c := exec.Command("apt-get", append([]string{"-q", "-y", "--allow-downgrades"}, args...)...)
	c.Env = []string{"APT_CONFIG=" + h.root + "/apt.conf", "LC_ALL=C", "PATH=" + h.root + "/fake:/usr/sbin:/usr/bin:/sbin:/bin"}
	out, err := c.CombinedOutput()
	return string(out), err
}

// install installs packages in one run of apt. Only those of the version aboveFloor have this tree's preinst.
func (h floorHost) install(version string, names ...string) (string, error) {
	args := []string{"install"}
	for _, name := range names {
		tree := h.t.TempDir()
		writeFile(h.t, tree+"/DEBIAN/control", "Package: "+name+"\nVersion: "+version+
			"\nArchitecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n")
		writeFile(h.t, tree+"/DEBIAN/postrm", "#!/bin/sh\n") // With it, dpkg remembers a removed package.
		if version == aboveFloor {
			h.addScript(tree, name, "preinst")
		}
		if version == aboveFloor && (name == keyringPackage || name == "tripod-kubectl") {
			h.addScript(tree, name, "postrm")
		}
		mustRun(h.t, exec.Command("chmod", "-R", "755", tree+"/DEBIAN"))
		mustRun(h.t, exec.Command("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, tree+".deb"))
		args = append(args, tree+".deb")
	}
	return h.aptGet(args...)
}

// addScript puts a maintainer script into the tree of a package, as the build does.
func (h floorHost) addScript(tree, name, script string) {
	text := readFile(h.t, "deb/"+name+"."+script)
	writeFile(h.t, tree+"/DEBIAN/"+script, strings.Replace(text, "#VERSION_FLOOR#", readFile(h.t, "deb/version-floor"), 1))
}

func (h floorHost) mustSucceed(out string, err error) string {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

func (h floorHost) packages() string {
	return mustRun(h.t, exec.Command("dpkg-query", "--admindir="+h.root+"/var/lib/dpkg", "-W", "-f", "${Package} ${Version} ${Status}\n"))
}

// wantRefused checks that no package changes, and that the message is in the lines of output that `controld upgrade` shows.
func (h floorHost) wantRefused(message, version string, names ...string) {
	h.t.Helper()
	const shownLines = 8
	before := h.packages()
	out, err := h.install(version, names...)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if err == nil || !strings.Contains(strings.Join(lines[max(0, len(lines)-shownLines):], "\n"), message) {
		h.t.Errorf("%v: got %v, want %q at the end of the output:\n%s", names, err, message, out)
	}
	if after := h.packages(); after != before {
		h.t.Errorf("%v: got the packages\n%swant\n%s", names, after, before)
	}
}

func TestPreinst_RefusesAnUpgradeFromBelowTheFloor(t *testing.T) {
	for _, daemon := range []string{"controld", "noded"} {
		h := newFloorHost(t)
		h.mustSucceed(h.install(belowFloor, daemon, "kubectl", "tripod-kubectl"))
		h.wantRefused(release.UpgradeFirst, aboveFloor, daemon, "kubectl", "tripod-kubectl")
		h.mustSucceed(h.install(atFloor, daemon, "kubectl", "tripod-kubectl"))
		h.mustSucceed(h.install(aboveFloor, upgradedPackages...))
	}
}

// apt can add the other installed packages of the same source to an upgrade, and either of two is then unpacked last.
func TestPreinst_RefusesTheKeyringWithTheOtherPackages(t *testing.T) {
	for _, client := range []string{"kubectl", "tripod-kubectl"} {
		h, all := newFloorHost(t), []string{"controld", "noded", keyringPackage, client}
		h.mustSucceed(h.install(belowFloor, all...))
		h.wantRefused(release.UpgradeFirst, aboveFloor, all...)
		h.mustSucceed(h.install(atFloor, "controld", "noded"))
		h.mustSucceed(h.install(aboveFloor, all...))
		h.mustSucceed(h.aptGet("purge", keyringPackage, client))
	}
	h := newFloorHost(t) // A host without a daemon needs the keyring to verify a bundle.
	h.mustSucceed(h.install(aboveFloor, keyringPackage))
}

func TestPreinst_RefusesWhileTheOtherDaemonIsBelowTheFloor(t *testing.T) {
	h := newFloorHost(t)
	h.mustSucceed(h.install(atFloor, "controld"))
	h.mustSucceed(h.install(belowFloor, "noded"))
	h.wantRefused("this host has noded "+belowFloor, aboveFloor, "controld")
}

func TestPreinst_AcceptsAHostWithoutADaemon(t *testing.T) {
	h := newFloorHost(t)
	h.mustSucceed(h.install(belowFloor, upgradedPackages...))
	h.mustSucceed(h.aptGet("remove", "controld", "noded"))
	out := h.mustSucceed(h.install(aboveFloor, upgradedPackages...))
	if !strings.Contains(out, "systemctl enable --now controld") || !strings.Contains(out, "systemctl enable --now noded") {
		t.Errorf("got no advice on when to start the daemons:\n%s", out)
	}
	h = newFloorHost(t)
	if out := h.mustSucceed(h.install(aboveFloor, upgradedPackages...)); strings.Contains(out, release.Floor) {
		t.Errorf("got a notice on a fresh host:\n%s", out)
	}
}

func TestPreinst_RefusesWhileAnotherHostIsBelowTheFloor(t *testing.T) {
	const old, current = "v1.37.3+tripod.0.1.0-2203", "v1.37.3+tripod.0.2.0.git20270104222146"
	peer := func(version string) string { return "  \"name\": \"p\",\n  \"version\": \"" + version + "\"," }
	h := newFloorHost(t)
	h.mustSucceed(h.install(atFloor, "controld"))
	h.setCluster(peer(old), "n "+current)
	h.wantRefused("These are behind: p", aboveFloor, "controld")
	h.setCluster(peer(current), "n "+old)
	h.wantRefused("These are behind: n", aboveFloor, "controld")
	h.setCluster(peer(current), "n "+current)
	h.mustSucceed(h.install(aboveFloor, "controld"))
}

func TestApt_RefusesADowngradeBelowTheFloor(t *testing.T) {
	scripts, err := filepath.Abs("deb")
	must(t, err)
	for daemon, hook := range map[string]string{"controld": "62tripod-downgrade", "noded": "62tripod-downgrade-noded"} {
		h := newFloorHost(t)
		setScripts := func(dir string) {
			writeFile(t, h.root+"/etc/apt/apt.conf.d/"+hook, strings.ReplaceAll(readFile(t, "deb/"+hook), "/usr/libexec/"+daemon, dir))
		}
		setScripts(scripts)
		h.mustSucceed(h.install(aboveFloor, daemon))
		h.wantRefused(release.Floor+" or later", belowFloor, daemon)
		h.mustSucceed(h.install(belowFloor, "other"))
		h.mustSucceed(h.install(atFloor, daemon))
		setScripts("/nonexistent") // A downgrade or a removal leaves the hook behind, which must not break apt.
		h.mustSucceed(h.install(belowFloor, daemon))
	}
}

// checkPackagesHaveFloor checks that the build has put the floor into the packages.
func checkPackagesHaveFloor(t *testing.T, debs, architecture string) {
	for _, name := range upgradedPackages {
		preinst := mustRun(t, exec.Command("dpkg-deb", "--info", filepath.Join(debs, name+"_1_"+architecture+".deb"), "preinst"))
		if !strings.Contains(preinst, strings.TrimSpace(readFile(t, "deb/version-floor"))) {
			t.Errorf("%s: got a preinst without deb/version-floor:\n%s", name, preinst)
		}
	}
}
