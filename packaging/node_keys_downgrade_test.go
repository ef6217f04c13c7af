package packaging

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCheckDowngrade_RefusesLaterKeysOfNoded(t *testing.T) {
	prerequisite.Programs(t, "dpkg")
	const later = "maxPods: 50\ncontainerLogSyslog: tcp://logs\n\"endedContainerLogMaxAge\": 1h # or endedContainerLogMaxSize\n"
	for _, c := range []struct{ version, file, wantError string }{
		{version: "0.2.0", file: readFile(t, "deb/noded.yaml")},
		{version: "0.3.0", file: later},
		{version: "0.2.0", file: later, wantError: ": containerLogSyslog endedContainerLogMaxAge. "},
		{version: "0.2.0+git20270104222146+fips", file: "containerLogSyslogCA: ''\n", wantError: ": containerLogSyslogCA. "},
		{version: "0.2.0", file: "ociRuntime: runc\n", wantError: ": ociRuntime. "},
	} {
		root := t.TempDir()
		writeFile(t, root+"/etc/noded/noded.yaml", c.file)
		writeFile(t, root+"/control", "Package: noded\nVersion: "+c.version+"\n")
		check := exec.Command("sh", "deb/check-downgrade", "--control")
		check.Env, check.Stdin = []string{"PATH=/usr/bin:/bin", "DPKG_ROOT=" + root}, strings.NewReader(root+"/control\n")
		if out, err := check.CombinedOutput(); (err == nil) != (c.wantError == "") || !strings.Contains(string(out), c.wantError) {
			t.Errorf("%s: got %v, want %q\n%s", c.version, err, c.wantError, out)
		}
	}
}
