package daemon

import (
	"slices"
	"strings"
	"testing"
	"time"

	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// The file may become invalid long before the next restart, so the status must report it early.
func TestCheckNextStart_ChangedFile(t *testing.T) {
	dir := "stateDir: " + t.TempDir() + "\n"
	parse := func(text string) (config.Config, error) { return config.Parse([]byte(dir + text)) }
	running, err := parse("")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]struct {
		changed []string
		warning string
		problem string
	}{
		"":                                       {},
		"maxPods: 20\nproxy: {mode: iptables}\n": {changed: []string{"maxPods", "proxy.mode"}},
		"proxy: {mode: userspace}\n":             {problem: "proxy.mode"},
		"systemReserved: {memory: 900Ti}\n":      {changed: []string{"systemReserved"}, warning: "900Ti"},
		"nodeName: other\n":                      {changed: []string{"nodeName"}, problem: "joined as n1"},
		"labels: {node-role.kubernetes.io/a: x}": {warning: "kubectl label node"},
	} {
		d := configValidator{node: testNode(running), networks: &networksnode.Manager{}, imageDirs: func() []string { return nil }}
		d.node.LoadConfig = func() (config.Config, error) { return parse(text) }
		changed, warnings, err := d.checkConfigForNextStart()
		if !slices.Equal(changed, want.changed) || !errorMatches(warnings, want.warning) || !errorMatches(err, want.problem) {
			t.Errorf("%q: got changed %v, warnings %v, error %v, want %+v", text, changed, warnings, err, want)
		}
	}
	s := Status{Running: true, Ready: "True", ServingCert: time.Now().Add(time.Hour), Changed: []string{"maxPods"}}
	if p := problemsOf(s, time.Now()); len(p) != 0 {
		t.Errorf("got problems %q, want none for a change that only needs a restart", p)
	}
	s.Configuration, s.Absent, s.Pressures = "proxy.mode: x", "forbidden", []string{"DiskPressure: y"}
	if p := strings.Join(problemsOf(s, time.Now()), "\n"); strings.Count(p, "\n") != 2 || !strings.Contains(p, "next start") || !strings.Contains(p, "not registered: forbidden") || !strings.Contains(p, "DiskPressure") {
		t.Errorf("got %q, want the configuration, registration and pressure problems", p)
	}
}

// errorMatches reports whether err contains text. An empty text matches only a nil error.
func errorMatches(err error, text string) bool {
	if err == nil || text == "" {
		return err == nil && text == ""
	}
	return strings.Contains(err.Error(), text)
}
