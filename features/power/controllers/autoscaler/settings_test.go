package autoscaler

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestParseSettings_KeepsTheDefaultOfAnInvalidKey(t *testing.T) {
	want := defaultSettings()
	want.unneededTime = time.Hour
	for key, value := range map[string]string{
		"scan-interval": "0s", "max-node-provision-time": "15", "scale-down-utilization-threshold": "NaN", "typo": "1",
		"scale-down-gpu-utilization-threshold": "50", "max-drain-parallelism": "0", "scale-down-enabled": "", "expendable-pods-priority-cutoff": "1e10",
	} {
		got, err := parseSettings(map[string]string{key: value, "scale-down-unneeded-time": "\ufeff1h\r\n"})
		if err == nil || !strings.Contains(err.Error(), key) || got != want {
			t.Errorf("%s=%s: got %+v and %v, want %+v and an error that names the key", key, value, got, err, want)
		}
	}
}

func TestSettings_ManualListsEveryDefault(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/availability/autoscaling.md")
	if err != nil {
		t.Fatal(err)
	}
	var documented settings
	for key, parse := range documented.parsers() {
		_, row, _ := strings.Cut(string(page), "| `"+key+"` | `")
		value, _, _ := strings.Cut(row, "`")
		if err := parse(value); err != nil {
			t.Errorf("the manual's default for %s is %q, but %v", key, value, err)
		}
	}
	if want := defaultSettings(); documented != want {
		t.Errorf("got %+v from the manual, want %+v", documented, want)
	}
}
