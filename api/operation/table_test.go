package operation

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestTable_MatchesTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/operate/concurrent-operations.md")
	if err != nil {
		t.Fatal(err)
	}
	cell := func(kinds []Kind) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(kinds), "[]"), " ", ", ") }
	rows := regexp.MustCompile(`(?m)^\| ([a-z-]+) \|[^|]*(\|.*)$`).FindAllStringSubmatch(string(page), -1)
	var got, want []string
	for _, row := range rows {
		got = append(got, row[1]+" "+row[2])
	}
	for _, r := range Table {
		row := fmt.Sprintf("%s | %s | %s | %s |", r.Kind, cell(r.RefusedDuring), cell(r.RefusedUntilDone), cell(r.WaitsFor))
		want = append(want, strings.Join(strings.Fields(row), " "))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the rows\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// The admission lock excludes only operations that take it. A power-off is caught by the disruption lock instead.
func TestTable_OperationsThatRefuseOthersTakeTheAdmissionLock(t *testing.T) {
	for _, rule := range Table {
		for _, other := range rule.RefusedBy() {
			if other != Poweroff && len(other.Rule().RefusedBy()) == 0 {
				t.Errorf("%s refuses %s, but nothing refuses it, so both could start together", other, rule.Kind)
			}
		}
	}
}

func TestConflict_LastingStatesBlockNoRemedy(t *testing.T) {
	for _, other := range Table {
		for _, state := range []State{Planned, Waiting, Stopped} {
			for _, kind := range []Kind{Upgrade, Readdress, PeerPower, CARotation, Poweroff} {
				if err := Conflict(kind, []Status{{Kind: other.Kind, State: state}}); err != nil {
					t.Errorf("%s while %s is %s: got %v, want no refusal", kind, other.Kind, state, err)
				}
			}
		}
	}
}

func TestConflict_StoppedUpgradeNamesTheNextStep(t *testing.T) {
	err := Conflict(Hardening, []Status{{Kind: Upgrade, State: Stopped, Progress: "1 of 3 steps are done", Cancel: "controld upgrade cancel"}})
	const want = "an upgrade is under way (1 of 3 steps are done): try again when it has finished (see `controld upgrade status`), or cancel it with `controld upgrade cancel`"
	if fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
