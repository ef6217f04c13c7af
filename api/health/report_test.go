package health

import (
	"encoding/json"
	"fmt"
	"io"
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

// Exported functions return a Report, and test/suites/compat does not record the members of internal types.
func TestReport_KeepsTheReleasedAPI(t *testing.T) {
	var report interface {
		With(Status) Report
		Err() error
		Enforce(io.Writer) error
		Print(io.Writer, string) error
	} = Report{CheckAddress.Pass("chosen"), {Check: string(CheckPort), Status: "warning", Message: "m", Fix: "f", Warning: &Warning{}, Reporter: "a"}}
	var out strings.Builder
	if err := report.Enforce(&out); err != nil || out.String() != "warning: m: f\n" {
		t.Errorf("got %q, %v; want only the warning", &out, err)
	}
	out.Reset()
	const want = `{"ok":true,"checks":[{"check":"address","status":"ok","message":"chosen"},{"check":"port","status":"warning","message":"m","fix":"f"}]}`
	if err := report.Print(&out, "json"); err != nil || strings.Join(strings.Fields(out.String()), "") != want {
		t.Errorf("got %s, %v; want %s", &out, err, want)
	}
}
