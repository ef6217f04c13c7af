package packaging

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCheckDowngrade_RefusesKubernetesVersionSkew(t *testing.T) {
	prerequisite.Programs(t, "dpkg-deb")
	const fields = "Tripod-Kubernetes: 1.37.2\n"
	for _, c := range []struct{ cluster, wantError string }{
		{cluster: "1.37"}, {cluster: "1.36"}, {cluster: "damaged"},
		{cluster: "1.38", wantError: "restore the snapshot"},
		{cluster: "1.35", wantError: "to Kubernetes 1.36"},
	} {
		root := t.TempDir()
		writeFile(t, root+"/state/peer.json", "{}")
		writeFile(t, root+"/state/kubernetes-version", c.cluster+"\n")
		writeFile(t, root+"/package/DEBIAN/control", "Package: controld\nVersion: 1\n"+fields+
			"Architecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n")
		must(t, os.Chmod(root+"/package/DEBIAN", 0o755))
		mustRun(t, exec.Command("dpkg-deb", "--root-owner-group", "-Znone", "--build", root+"/package", root+"/package.deb"))
		writeFile(t, root+"/bin/controld", "#!/bin/sh\necho 'stateDir: "+root+"/state'\n")
		check := exec.Command("sh", "deb/check-downgrade")
		check.Env, check.Stdin = []string{"PATH=" + root + "/bin:/usr/bin:/bin"}, strings.NewReader(root+"/package.deb\n")
		if out, err := check.CombinedOutput(); (err == nil) != (c.wantError == "") || !strings.Contains(string(out), c.wantError) {
			t.Errorf("%+v: got %v\n%s", c, err, out)
		}
	}
}

func TestPreinst_RefusesADowngradeWithDpkg(t *testing.T) {
	prerequisite.Programs(t, "dpkg", "dpkg-deb")
	root := t.TempDir()
	writeFile(t, root+"/state/peer.json", "{}")
	writeFile(t, root+"/state/kubernetes-version", "1.38\n")
	writeFile(t, root+"/bin/controld", "#!/bin/sh\necho 'stateDir: "+root+"/state'\n")
	writeFile(t, root+"/host/var/lib/dpkg/status", "")
	install := func(version, kubernetes string, env ...string) ([]byte, error) {
		tree := root + "/package" + version
		writeFile(t, tree+"/DEBIAN/control", "Package: controld\nVersion: "+version+"\nTripod-Kubernetes: "+kubernetes+
			"\nArchitecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: test\n")
		writeFile(t, tree+"/DEBIAN/preinst", readFile(t, "deb/controld.preinst"))
		writeFile(t, tree+"/usr/libexec/controld/check-downgrade", readFile(t, "deb/check-downgrade"))
		must(t, os.Chmod(tree+"/DEBIAN", 0o755))
		must(t, os.Chmod(tree+"/DEBIAN/preinst", 0o755))
		mustRun(t, exec.Command("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, tree+".deb"))
		dpkg := exec.Command("dpkg", "--root="+root+"/host", "--log="+root+"/log", "--force-script-chrootless", "--force-not-root", "-i", tree+".deb")
		dpkg.Env = append(env, "PATH="+root+"/bin:/usr/sbin:/usr/bin:/sbin:/bin")
		return dpkg.CombinedOutput()
	}
	for _, version := range []string{"3", "2"} {
		if out, err := install(version, "v1.38.0"); err != nil {
			t.Fatalf("version %s, which can serve the cluster: got %v\n%s", version, err, out)
		}
	}
	if out, err := install("1", "v1.37.0"); err == nil || !strings.Contains(string(out), "which version 1 cannot serve") {
		t.Errorf("got %v, want a refusal\n%s", err, out)
	}
	writeFile(t, root+"/host/usr/libexec/controld/check-downgrade", "#!/bin/sh\nexit 1\n")
	if out, err := install("0.2.0", "v1.38.0", "TRIPOD_SKIP_DOWNGRADE_CHECK=1"); err != nil {
		t.Errorf("the automatic rollback of a release whose check is broken: got %v\n%s", err, out)
	}
}
