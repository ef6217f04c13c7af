package upkeep

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// runSetupScript runs the script with its files below root. install always fails, as that of uutils does on a second
// run. apt-get behaves like version 2.0: it rejects --error-on, prints aptOutput and succeeds.
func runSetupScript(t *testing.T, a upkeepapi.Apt, root, aptOutput string) (string, error) {
	t.Helper()
	writeFile(t, root+"/bin/id", "#!/bin/sh\necho 0\n")
	writeFile(t, root+"/bin/install", "#!/bin/sh\nexit 1\n")
	writeFile(t, root+"/bin/apt-get", "#!/bin/sh\ncase $* in *--error-on*) exit 100 ;; esac\necho '"+aptOutput+"'\n")
	c := exec.CommandContext(t.Context(), "sh")
	c.Stdin = strings.NewReader(strings.NewReplacer(" /etc/", " "+root+"/etc/", " /usr/", " "+root+"/usr/", " /var/", " "+root+"/var/").Replace(SetupScript(a)))
	c.Env = []string{"PATH=" + root + "/bin:" + os.Getenv("PATH")}
	out, err := c.CombinedOutput()
	return string(out), err
}

func TestApt_ScriptAndAgentFollowOSRelease(t *testing.T) {
	a := upkeepapi.Apt{Peers: []string{"192.0.2.1:6443", "192.0.2.2:6443"}, CA: []byte("ca"), Keyring: []byte{0, 255}, Password: "node", Suites: []string{"debian-bookworm", "debian-trixie"}}
	byScript, byAgent := t.TempDir(), t.TempDir()
	for _, tc := range []struct{ osRelease, suite, warning string }{
		{"ID=debian\nVERSION_CODENAME=bookworm\n", "debian-bookworm", ""},
		{"\ufeffID=\"debian\"\r\nVERSION_CODENAME='trixie'\r\n", "debian-trixie", ""},
		{"ID=ubuntu\nID_LIKE=debian\nVERSION_CODENAME=focal\n", "ubuntu-focal", "no system packages for ubuntu-focal (it has: debian-bookworm debian-trixie)"},
		{"ID=debian\n", "all", "names no release"},
	} {
		writeFile(t, byScript+"/etc/os-release", tc.osRelease)
		writeFile(t, byAgent+"/etc/os-release", tc.osRelease)
		must(t, writeApt(a, byAgent))
		out, err := runSetupScript(t, a, byScript, "")
		if err != nil || !strings.Contains(out, tc.warning) || strings.Contains(out, "Warning") != (tc.warning != "") {
			t.Fatalf("%s: got %v and %q, want success with the warning %q", tc.suite, err, out, tc.warning)
		}
		for _, root := range []string{byScript, byAgent} {
			for _, want := range aptFiles(a, tc.suite) {
				got, err := os.ReadFile(root + want.Path)
				must(t, err)
				info, err := os.Stat(root + want.Path)
				must(t, err)
				if string(got) != string(want.Data) || info.Mode() != want.Mode {
					t.Errorf("%s: got %q (%v), want %q (%v)", root+want.Path, got, info.Mode(), want.Data, want.Mode)
				}
				if want.Path == mirrorsFile && strings.Count(string(got), "/suites/"+tc.suite+"/\n") != len(a.Peers) {
					t.Errorf("got the mirrors %q, want %s on each peer", got, tc.suite)
				}
			}
		}
	}
}

func TestScript_FailsIfOldAptOnlyWarns(t *testing.T) {
	if out, err := runSetupScript(t, upkeepapi.Apt{}, t.TempDir(), "W: Failed to fetch InRelease"); err == nil || !strings.Contains(out, "cannot read the supply") {
		t.Errorf("got %v and %q, want a failure", err, out)
	}
}
