package packaging

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestStandbyUnit_IsUnprivilegedAndOutlivesNoded(t *testing.T) {
	standby, noded := unit(t, "noded-standby.service"), unit(t, "noded.service")
	want(t, standby, map[string]string{"User": "noded-standby", "AmbientCapabilities": "", "NoNewPrivileges": "yes", "Restart": "always", "RuntimeDirectoryPreserve": "restart"})
	if got := standby["Service.CapabilityBoundingSet"]; !slices.Equal(got, []string{""}) {
		t.Errorf("CapabilityBoundingSet=%q, want it empty", got)
	}
	for _, key := range []string{"Unit.PartOf", "Unit.BindsTo", "Unit.Requires", "Unit.StopWhenUnneeded"} {
		if got := standby[key]; got != nil {
			t.Errorf("%s=%v would stop the standby with another unit", key, got)
		}
	}
	for _, key := range []string{"Unit.Wants", "Unit.After"} {
		if got := strings.Fields(strings.Join(noded[key], " ")); !slices.Contains(got, "noded-standby.service") {
			t.Errorf("noded.service has %s=%v, want the standby among them", key, got)
		}
	}
}

func TestNodedScripts_StopTheStandbyOnlyIfItsProgramGoes(t *testing.T) {
	const lastRelease, later = "0.2.0+git20270104222146", "0.3.0"
	for call, want := range map[string]string{
		"prerm upgrade " + later:        "",
		"postrm upgrade " + later:       "",
		"postinst configure 0.2.0":      "try-restart",
		"prerm upgrade " + lastRelease:  "stop",
		"postrm upgrade " + lastRelease: "stop",
		"prerm remove":                  "stop",
		"postrm remove":                 "stop",
	} {
		root := t.TempDir()
		for _, dir := range []string{"/run/systemd/system", "/run/noded-standby"} {
			must(t, os.MkdirAll(root+dir, 0o755))
		}
		writeFile(t, root+"/calls", "")
		fake := `systemctl() { [ "$2" != noded-standby.service ] || echo "$1" >>` + root + "/calls; }\n"
		confine := strings.NewReplacer("/var/", root+"/var/", "/etc/", root+"/etc/", "/run/", root+"/run/", "deb-systemd-invoke", "systemctl")
		args := strings.Fields(call)
		if out, err := exec.Command("sh", append([]string{"-c", fake + confine.Replace(readFile(t, "deb/noded."+args[0]))}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", call, err, out)
		}
		if got := strings.TrimSpace(readFile(t, root+"/calls")); got != want {
			t.Errorf("%s: got %q for the standby, want %q", call, got, want)
		}
	}
}
