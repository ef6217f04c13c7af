package packaging

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestNodedPostrm_StopsTheFencingAgentWhenItsProgramIsRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		action, tables                   string
		wantStop, wantState, wantWarning bool
	}{
		"upgrade":                {action: "upgrade", wantState: true},
		"removal":                {action: "remove", wantStop: true},
		"removal, lease is kept": {action: "remove", tables: "table inet tripod_fencing", wantStop: true, wantState: true, wantWarning: true},
	} {
		root := t.TempDir()
		for _, dir := range []string{"/run/systemd/system", "/run/noded", "/run/noded-fencing"} {
			must(t, os.MkdirAll(root+dir, 0o755))
		}
		fakes := `systemctl() { echo "systemctl $*"; }; nft() { echo '` + c.tables + "'; }\n"
		confine := strings.NewReplacer("/var/", root+"/var/", "/etc/", root+"/etc/", "/run/", root+"/run/")
		out, err := exec.Command("sh", "-c", fakes+confine.Replace(readFile(t, "deb/noded.postrm")), "postrm", c.action, "1").CombinedOutput()
		must(t, err)
		_, stateErr := os.Stat(root + "/run/noded-fencing")
		_, markerErr := os.Stat(root + "/run/noded/no-fencing-agent")
		stopped, warned := strings.Contains(string(out), "systemctl stop noded-fencing"), strings.Contains(string(out), "WARNING")
		if stopped != c.wantStop || (markerErr == nil) != c.wantStop || (stateErr == nil) != c.wantState || warned != c.wantWarning {
			t.Errorf("%s: got the output %q, state: %v, marker: %v; want %+v", name, out, stateErr, markerErr, c)
		}
	}
}
