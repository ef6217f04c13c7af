package upkeep

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// newKubectlHost returns a host whose supply has version 0.1, packaged as before tripod-kubectl existed, and versions 0.2
// and 0.3, with the relationships and scripts of packaging/deb. The mirror has another vendor's kubectl 1.32. In place
// of the program, each package has a file with its version.
func newKubectlHost(t *testing.T, pinned string) packageHost {
	h := newPackageHost(t)
	dir, err := filepath.Abs("../../../packaging/deb")
	must(t, err)
	control, err := os.ReadFile(dir + "/control")
	must(t, err)
	fields := func(name, version string) string {
		_, rest, _ := strings.Cut(string(control), "Package: "+name+"\n")
		paragraph, _, _ := strings.Cut(rest, "\n\n")
		lines := regexp.MustCompile(`(?m)^(Depends|Recommends|Provides|Conflicts|Breaks|Replaces):.*\n`).FindAllString(paragraph, -1)
		return "Source: tripod\n" + strings.NewReplacer("Depends: ${misc:Depends}\n", "", ", ${misc:Depends}", "", "${binary:Version}", version).Replace(strings.Join(lines, ""))
	}
	program := func(name, version string) string {
		return "echo " + version + " | tee usr/bin/" + name + " usr/share/bash-completion/completions/" + name
	}
	h.publish("mirror", "kubectl", "1.32", "Source: kubernetes\n", program("kubectl", "1.32"))
	h.publish("supply", "kubectl", "0.1", "Source: tripod\n", program("kubectl", "0.1"))
	h.publish("supply", "controld", "0.1", "Source: tripod\n", "")
	for _, v := range []string{"0.2", "0.3"} {
		h.publish("supply", "controld", v, fields("controld", v), "")
		h.publish("supply", "kubectl", v, fields("kubectl", v), "xargs -L1 ln -sr <'"+dir+"/kubectl.links'")
		h.publish("supply", "tripod-kubectl", v, fields("tripod-kubectl", v),
			program("tripod-kubectl", v)+"; for f in postinst prerm triggers; do install '"+dir+"'/tripod-kubectl.$f DEBIAN/$f; done")
	}
	must(t, writeApt(upkeepapi.Apt{Version: pinned}, h.Root))
	h.run("apt-get update")
	return h
}

func (h packageHost) wantKubectl(when, version string) {
	h.t.Helper()
	if got := h.run("sort -u usr/bin/kubectl usr/share/bash-completion/completions/kubectl"); got != version {
		h.t.Fatalf("%s: got kubectl %q, want %s", when, got, version)
	}
}

func upgradeTo(version string) upkeepapi.Task {
	return upkeepapi.Task{Packages: upkeepapi.Versions{"controld": version, "kubectl": version, "tripod-kubectl": version}}
}

func TestKubectl_InstallBesideMirrorGivesTripodsVersion(t *testing.T) {
	h := newKubectlHost(t, "0.2")
	for _, packages := range []string{"controld kubectl", "tripod-kubectl", "controld"} {
		h.run("apt-get -y install " + packages + "; apt-get -y dist-upgrade")
		h.wantKubectl("after installing "+packages, "0.2")
		h.run("apt-get -y purge controld tripod-kubectl")
		if left := h.run("find . -type l"); left != "" {
			t.Errorf("after purging %s: got the links %q, want none", packages, left)
		}
	}
}

func TestKubectl_UpgradeAndRollbackAcrossTheRename(t *testing.T) {
	h := newKubectlHost(t, "0.1")
	h.run("apt-get -y install controld kubectl")
	releasedTask := upkeepapi.Task{Packages: upkeepapi.Versions{"controld": "0.3", "kubectl": "0.3"}} // it need not name tripod-kubectl
	h.apply(releasedTask)
	h.wantKubectl("after the upgrade", "0.3")
	must(t, h.rollBack())
	h.wantKubectl("after the automatic rollback", "0.1")
	h.apply(upkeepapi.Task{Packages: h.apply(releasedTask).Before, RollbackFrom: "0.3"})
	h.wantKubectl("after the requested rollback", "0.1")
	h.run("apt-get -y autoremove; test ! -e usr/bin/tripod-kubectl")
	h.wantKubectl("after autoremove", "0.1")
	h.apply(releasedTask)
	h.run("apt-get -y dist-upgrade")
	h.wantKubectl("after an apt upgrade while the earlier version is still pinned", "0.3")
	h.run("apt-get -y purge kubectl")
	h.wantKubectl("without the transitional package", "0.3")
}

func TestKubectl_BothPackagesAreUpgradedAndRolledBack(t *testing.T) {
	h := newKubectlHost(t, "0.2")
	h.run("apt-get -y install controld kubectl")
	h.apply(upgradeTo("0.3"))
	h.wantKubectl("after the upgrade", "0.3")
	must(t, h.rollBack())
	h.wantKubectl("after the rollback", "0.2")
}

func TestKubectl_ForeignPackageIsLeftAlone(t *testing.T) {
	h := newKubectlHost(t, "0.2")
	h.run("apt-get -y install controld; apt-get -y install kubectl=1.32; apt-get -y install controld kubectl")
	if got, want := h.apply(upgradeTo("0.3")).To, (upkeepapi.Versions{"controld": "0.3", "tripod-kubectl": "0.3"}); !maps.Equal(got, want) {
		t.Errorf("got the changes %v, want %v", got, want)
	}
	h.wantKubectl("after the upgrade", "1.32")
	h.run("apt-get -y purge tripod-kubectl; apt-get -y install tripod-kubectl=0.3")
	h.wantKubectl("after reinstalling tripod-kubectl", "1.32")
	h.run("apt-get -y remove kubectl")
	h.wantKubectl("without the foreign package", "0.3")
}

// A former peer keeps controld, which the task of its node must not change, because no rollback would undo that.
func TestUpgrade_LeavesOtherPackagesOfTheSource(t *testing.T) {
	h := newKubectlHost(t, "0.2")
	h.run("apt-get -y install controld tripod-kubectl")
	must(t, writeApt(upkeepapi.Apt{Version: "0.3"}, h.Root))
	h.apply(upkeepapi.Task{Packages: upkeepapi.Versions{"tripod-kubectl": "0.3"}})
	h.wantKubectl("after the upgrade", "0.3")
	if got := installedVersions("controld")["controld"]; got != "0.2" {
		t.Errorf("got controld %s, want 0.2", got)
	}
}
