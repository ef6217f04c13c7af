package packaging

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCheckDowngrade_WaitsForTheSwitchOfAVolume(t *testing.T) {
	prerequisite.Programs(t, "dpkg")
	for _, c := range []struct{ name, version, switching, wantError string }{
		{name: "controld", version: "0.2.0"},
		{name: "controld", version: "0.2.0", switching: "pvc-1\n", wantError: "moving the shared volume pvc-1."},
		{name: "controld", version: atFloor, switching: "pvc-1\n", wantError: "moving the shared volume pvc-1."},
		{name: "controld", version: "0.2.0+git20270105000000", switching: "pvc-1\n"},
		{name: "noded", version: "0.2.0", switching: "pvc-1\n"},
	} {
		root := t.TempDir()
		if c.switching != "" {
			writeFile(t, root+"/state/ceph-switches", c.switching)
		}
		writeFile(t, root+"/control", "Package: "+c.name+"\nVersion: "+c.version+"\n")
		writeFile(t, root+"/bin/controld", "#!/bin/sh\necho 'stateDir: "+root+"/state'\n")
		check := exec.Command("sh", "deb/check-downgrade", "--control")
		check.Env, check.Stdin = []string{"PATH=" + root + "/bin:/usr/bin:/bin"}, strings.NewReader(root+"/control\n")
		if out, err := check.CombinedOutput(); (err == nil) != (c.wantError == "") || !strings.Contains(string(out), c.wantError) {
			t.Errorf("%+v: got %v\n%s", c, err, out)
		}
	}
}
