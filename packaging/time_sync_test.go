package packaging

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestPrerm_RemovesChronyConfigurationOnRemoval(t *testing.T) {
	for _, daemon := range []string{"controld", "noded"} {
		for _, c := range []struct {
			owner, args string
			kept        bool
		}{{daemon, "remove", false}, {daemon, "upgrade 1", true}, {"other", "remove", true}} {
			root := t.TempDir()
			files := []string{"/var/lib/tripod-time/status.json", "/etc/chrony/conf.d/tripod.conf", "/etc/chrony/tripod/server.key", "/etc/systemd/system/chrony.service.d/tripod.conf"}
			for _, file := range files {
				writeFile(t, root+file, `{"owner":"`+c.owner+`"}`)
			}
			confine := strings.NewReplacer("/var/", root+"/var/", "/etc/", root+"/etc/", "/run/", root+"/run/")
			mustRun(t, exec.Command("sh", append([]string{"-c", confine.Replace(readFile(t, "deb/"+daemon+".prerm")), "prerm"}, strings.Fields(c.args)...)...))
			for _, file := range files {
				if _, err := os.Stat(root + file); (err == nil) != c.kept {
					t.Errorf("%s %s with the owner %s: got %v for %s, want kept=%v", daemon, c.args, c.owner, err, file, c.kept)
				}
			}
		}
	}
}
