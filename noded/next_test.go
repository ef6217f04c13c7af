package noded

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// The file may be changed, and be wrong, long before the host starts again.
func TestStatusTellsWhatTheNextStartWillMeet(t *testing.T) {
	dir := "stateDir: " + t.TempDir() + "\n"
	parse := func(text string) (config.Config, error) { return config.Parse([]byte(dir + text)) }
	running, err := parse("")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]struct {
		changed []string
		doubt   string
		problem string
	}{
		"":                                       {},
		"maxPods: 20\nproxy: {mode: iptables}\n": {changed: []string{"maxPods", "proxy.mode"}},
		"proxy: {mode: userspace}\n":             {problem: "proxy.mode"},
		"systemReserved: {memory: 900Ti}\n":      {changed: []string{"systemReserved"}, doubt: "900Ti"},
		"nodeName: other\n":                      {changed: []string{"nodeName"}, problem: "joined as n1"},
		"labels: {node-role.kubernetes.io/a: x}": {doubt: "kubectl label node"},
	} {
		d := &daemon{name: "n1", cfg: running, load: func() (config.Config, error) { return parse(text) }}
		changed, doubts, err := d.next()
		if !slices.Equal(changed, want.changed) || !says(doubts, want.doubt) || !says(err, want.problem) {
			t.Errorf("%q: changed %v, doubts %v, %v", text, changed, doubts, err)
		}
	}
	s := Status{Running: true, Ready: "True", ServingCert: time.Now().Add(time.Hour), Changed: []string{"maxPods"}}
	if p := s.Problems(time.Now()); len(p) != 0 {
		t.Errorf("a change that waits for a restart is no problem: %q", p)
	}
	s.Configuration, s.Absent, s.Pressures = "proxy.mode: x", "forbidden", []string{"DiskPressure: y"}
	if p := strings.Join(s.Problems(time.Now()), "\n"); strings.Count(p, "\n") != 2 || !strings.Contains(p, "next start") || !strings.Contains(p, "not registered: forbidden") || !strings.Contains(p, "DiskPressure") {
		t.Errorf("got %q", p)
	}
}

// says is whether err has the text, or is none where there is no text.
func says(err error, text string) bool {
	if err == nil || text == "" {
		return err == nil && text == ""
	}
	return strings.Contains(err.Error(), text)
}
