package health

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestReport_OnlyFailuresAreErrors(t *testing.T) {
	report := Report{Check("a").Pass("fine"), Check("b").Warn("slow", "wait"), Check("c").Fail("broken", "repair it")}
	var out strings.Builder
	if err := report[:2].Enforce(&out); err != nil || out.String() != "warning: slow: wait\n" {
		t.Errorf("got %q, %v; want one warning and no error", &out, err)
	}
	if err := report.Enforce(&out); fmt.Sprint(err) != "broken: repair it" {
		t.Errorf("got %v, want the failure with its fix", err)
	}
	out.Reset()
	if err := report.Print(&out, ""); err == nil || !strings.HasSuffix(out.String(), "c      failed   broken\n                fix: repair it\n") {
		t.Errorf("got %q, %v; want a table and an error", &out, err)
	}
	out.Reset()
	var decoded struct {
		OK     bool
		Checks Report
	}
	if err := report.Print(&out, "json"); err == nil || json.Unmarshal([]byte(out.String()), &decoded) != nil || decoded.OK || !slices.Equal(decoded.Checks, report) {
		t.Errorf("got %s, %v; want the report as JSON and an error", &out, err)
	}
}
