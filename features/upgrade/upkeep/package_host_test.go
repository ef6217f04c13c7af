package upkeep

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// packageHost runs the real apt and dpkg in a temporary root directory, with two repositories: "supply" and "mirror".
type packageHost struct {
	Agent
	t *testing.T
}

func newPackageHost(t *testing.T) packageHost {
	prerequisite.Programs(t, "apt-get", "dpkg", "dpkg-deb")
	h := packageHost{newAgent(t), t}
	h.run("mkdir -p supply mirror etc/apt/apt.conf.d var/lib/dpkg var/lib/apt/lists var/cache/apt/archives var/log/apt; touch var/lib/dpkg/status")
	writeFile(t, h.Root+"/tools/dpkg", fmt.Sprintf("#!/bin/sh\nexec /usr/bin/dpkg --root=%s --log=/dev/null --force-script-chrootless,not-root,bad-path,unsafe-io \"$@\"\n", h.Root))
	writeFile(t, h.Root+"/tools/dpkg-query", fmt.Sprintf("#!/bin/sh\nexec /usr/bin/dpkg-query --admindir=%s/var/lib/dpkg \"$@\"\n", h.Root))
	writeFile(t, h.Root+"/tools/systemctl", "#!/bin/sh\n")
	writeFile(t, h.Root+"/apt.conf", fmt.Sprintf(`Dir "%s"; Dir::Bin::dpkg "%[1]s/tools/dpkg"; Dir::Etc::SourceParts "%[1]s/sources"; APT::Sandbox::User "";`+"\n", h.Root))
	for _, repository := range []string{"supply", "mirror"} {
		writeFile(t, h.Root+"/sources/"+repository+".list", "deb [trusted=yes] copy:"+h.Root+"/"+repository+" ./\n")
	}
	t.Setenv("PATH", h.Root+"/tools:"+os.Getenv("PATH"))
	t.Setenv("APT_CONFIG", h.Root+"/apt.conf")
	original := supplyOnlyOptions
	supplyOnlyOptions = slices.Concat(original, []string{"-o", "Dir::Etc::SourceList=" + h.Root + "/sources/supply.list"})
	t.Cleanup(func() { supplyOnlyOptions = original })
	return h
}

// run runs a shell script in the root directory, and returns its output.
func (h packageHost) run(script string) string {
	h.t.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = h.Root
	out, err := c.CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s: got %v, want success:\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// publish adds a package to a repository. fields are additional control fields, and fill is a script that creates the
// package's files in the current directory.
func (h packageHost) publish(repository, name, version, fields, fill string) {
	h.t.Helper()
	tree := h.t.TempDir()
	writeFile(h.t, filepath.Join(tree, "DEBIAN/control"), fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: test\n%s", name, version, fields))
	writeFile(h.t, filepath.Join(tree, "usr/share/doc", name, "copyright"), "") // dpkg forgets a package that has no file
	h.run(fmt.Sprintf(`(cd %s; mkdir -p usr/bin usr/share/bash-completion/completions; %s)
		cd %s; deb=%s_%s_all.deb; dpkg-deb -Znone -b %[1]s $deb
		{ cat %[1]s/DEBIAN/control; echo "Filename: $deb"; stat -c 'Size: %%s' $deb; echo "SHA256: $(sha256sum <$deb | cut -c-64)"; echo; } >>Packages`,
		tree, fill, repository, name, version))
}

// apply downloads and installs the packages of a task.
func (h packageHost) apply(task upkeepapi.Task) *packageChange {
	h.t.Helper()
	c, err := h.planAndDownload(task)
	must(h.t, err)
	must(h.t, h.installDownloaded(c, false))
	return c
}
