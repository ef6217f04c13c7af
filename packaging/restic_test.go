package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const stubRestic = "restic (= 0.18.0-1)"

// checkResticFollowsPackages runs the maintainer scripts of the built packages with the real update-alternatives.
func checkResticFollowsPackages(t *testing.T, debs, architecture string) {
	root, scripts := t.TempDir(), t.TempDir()
	for _, daemon := range []string{"controld", "noded"} {
		deb := filepath.Join(debs, daemon+"_1_"+architecture+".deb")
		mustRun(t, exec.Command("dpkg-deb", "--extract", deb, root))
		mustRun(t, exec.Command("dpkg-deb", "--control", deb, filepath.Join(scripts, daemon)))
		if got := strings.TrimSpace(mustRun(t, exec.Command("dpkg-deb", "--field", deb, "Built-Using"))); got != stubRestic {
			t.Errorf("%s: got Built-Using %q, want %q", daemon, got, stubRestic)
		}
	}
	for _, dir := range []string{"etc/alternatives", "var/lib/dpkg/alternatives", "var/log"} {
		must(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	for _, name := range []string{"systemd-sysusers", "systemd-tmpfiles", "deb-systemd-helper"} {
		writeFile(t, filepath.Join(scripts, "bin", name), "#!/bin/sh\necho 1\n")
	}
	confine := strings.NewReplacer("$DPKG_ROOT", "", "/var/", root+"/var/", "/etc/", root+"/etc/", "/run/", root+"/run/",
		"/usr/libexec/controld/protect-application-packages", "cat")
	for _, step := range []struct{ call, want string }{
		{"noded/postinst configure 0.9", "/usr/libexec/noded/restic"},
		{"controld/postinst configure 0.9", "/usr/libexec/controld/restic"},
		{"controld/prerm upgrade 2", "/usr/libexec/controld/restic"},
		{"controld/prerm remove", "/usr/libexec/noded/restic"},
		{"noded/prerm remove", ""},
	} {
		args := strings.Fields(step.call)
		cmd := exec.Command("sh", append([]string{"-c", confine.Replace(readFile(t, filepath.Join(scripts, args[0])))}, args...)...)
		cmd.Env = []string{"DPKG_ROOT=" + root, "PATH=" + scripts + "/bin:" + os.Getenv("PATH")}
		mustRun(t, cmd)
		link, _ := os.Readlink(root + "/usr/lib/tripod/restic")
		if got, _ := os.Readlink(root + link); got != step.want {
			t.Errorf("after %s: got a link to %q, want %q", step.call, got, step.want)
		}
	}
}
