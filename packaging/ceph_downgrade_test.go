package packaging

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

func TestCheckDowngrade_RefusesReleaseWithoutCephWhileConnected(t *testing.T) {
	for _, c := range []struct {
		release                string
		connected, wantRefused bool
	}{{"earlier", true, true}, {"earlier", false, false}, {"current", true, false}} {
		root := t.TempDir()
		writeFile(t, root+"/bin/controld", fmt.Sprintf("#!/bin/sh\necho 'stateDir: %s'\necho '{\"connected\": %t}'\nexit 2\n", root, c.connected))
		writeFile(t, root+"/bin/dpkg-deb", "#!/bin/sh\ncase $2:$3 in *:Package) echo controld ;; *:Tripod-Backup-Format | current:Tripod-Ceph-Format) echo 1 ;; esac\n")
		writeFile(t, root+"/bin/dpkg-query", "#!/bin/sh\necho 1\n") // the installed package's format
		check := exec.Command("sh", "deb/check-downgrade")
		check.Env, check.Stdin = []string{"PATH=" + root + "/bin:/usr/bin:/bin"}, strings.NewReader(c.release+"\n")
		if out, err := check.CombinedOutput(); (err != nil) != c.wantRefused || strings.Contains(string(out), "controld storage disconnect") != c.wantRefused {
			t.Errorf("%+v: got %v\n%s", c, err, out)
		}
	}
}
