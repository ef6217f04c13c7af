package health

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestCatalog_DefinitionsAreCompleteAndUnique(t *testing.T) {
	validCode := regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`)
	seen := map[Code]bool{}
	for _, d := range Catalog() {
		if seen[d.Code] || !validCode.MatchString(string(d.Code)) {
			t.Errorf("got the code %q, want a unique one of lower-case words and hyphens", d.Code)
		}
		seen[d.Code] = true
		if !slices.Contains([]Severity{SeverityCritical, SeverityWarning, SeverityInfo}, d.Severity) {
			t.Errorf("%s: got the severity %q, want a known one", d.Code, d.Severity)
		}
		if d.Title == "" || strings.HasSuffix(d.Title, ".") || !strings.HasSuffix(d.NextStep, ".") {
			t.Errorf("%s: got %q and %q, want a title without a period and a next step with one", d.Code, d.Title, d.NextStep)
		}
		if w := New(d.Code, "", ""); w.Severity != d.Severity || w.NextStep != d.NextStep || w.Title() != d.Title {
			t.Errorf("got %+v, want the values of %+v", w, d)
		}
	}
}

func TestProblems_UnknownCodeAndSeverityCount(t *testing.T) {
	got := Problems([]Warning{New(EvenVoterCount, "", "advice"), {Code: "later-release", Severity: "new"}})
	if len(got) != 1 || got[0].Title() != "later-release" {
		t.Errorf("got %v, want only the warning of the later release", got)
	}
}

func TestLimit_CountsTheRestOfEachCode(t *testing.T) {
	got := Messages(Limit(append(FromMessages(NodeNotReady, "", "a", "b", "c", "d"), FromMessages(NodePressure, "", "e", "f")...), 2))
	if want := []string{"a", "b", "e", "f", "2 more warnings with the code node-not-ready are not listed"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if Limit(nil, 1) == nil {
		t.Error("got nil, want an empty list, because JSON has null for nil")
	}
}

func TestFormat_RemovesControlCharactersAndRepeatedSteps(t *testing.T) {
	first := New(NodeNotReady, "a", "one\n\x1b[2Jtwo").WithNextStep("Start it.")
	first.Since = time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	got := Format("! ", []Warning{first, New(NodeNotReady, "b", "three").WithNextStep("Start it.")})
	want := `! one  [2Jtwo
    node-not-ready (critical) since 2027-01-02 03:04:05 UTC
! three
    node-not-ready (critical)
    Next step: Start it.
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
