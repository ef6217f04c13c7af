package observe

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestStatusDue_IsFrequentInALongOutage(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second) }
	for _, c := range []struct {
		name                   string
		lastStatus, firstError int // seconds ago
		latestError            string
		want                   bool
	}{
		{"a long outage", 5, 55, "timeout", true},
		{"a short outage", 5, 20, "timeout", false},
		{"an outage that has ended", 5, 55, "", false},
		{"the regular sample", 45, 55, "", true},
	} {
		h := &history.History{ProbesByTarget: map[string][]history.Probe{"the API": {
			{Interval: history.Interval{Ended: ago(c.firstError)}, Error: "timeout"},
			{Interval: history.Interval{Ended: ago(1)}, Error: c.latestError},
		}}}
		if got := isStatusSampleDue(h, ago(c.lastStatus), now); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestRuleFilter_KeepsOnlyAddressesThatNeedAnObject(t *testing.T) {
	sed := exec.CommandContext(t.Context(), "sed", "-E", ruleFilterSedScript)
	sed.Stdin = strings.NewReader(`
		ip saddr 10.244.1.0/24 ip daddr != 10.244.1.1 masquerade
		elements = { 10.244.1.3 . 162930950 timeout 3h expires 2h31m54s732ms,
			     10.244.1.4 . 312242884 timeout 3h expires 2h37m56s720ms }
		elements = { 10.96.0.7 . tcp . 80 . 10.244.1.10 . 8080 : 0x09b61d06 }`)
	out, err := sed.Output()
	if err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(`10(\.\d+){3}`).FindAllString(string(out), -1)
	if want := []string{"10.96.0.7", "10.244.1.10"}; !slices.Equal(got, want) {
		t.Errorf("got the addresses %v, want %v", got, want)
	}
}
