package action

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func TestCheckWhatif_RejectsImpossibleMoves(t *testing.T) {
	for pod, want := range map[string]string{
		`"name": "web-1", "to": "b"`:               "",
		`"name": "web-1", "to": "a"`:               "impossible move",
		`"owner": "StatefulSet/ledger", "to": "b"`: "impossible move",
		`"name": "singleton-0", "to": "b"`:         "impossible move",
	} {
		r := fakeRunner(func(int, string) (string, error) {
			return `{"hosts": [{"name": "a", "pods": [{"outcome": "Moves", ` + pod + `}]}, {}, {}]}`, nil
		})
		expectError(t, pod, r.checkWhatif(t.Context(), schedule.Step{Argument: "failure"}), want)
	}
}

func TestCheckWhatif_LedgerOnCephMovesOnlyFromFencedHost(t *testing.T) {
	for fenced, want := range map[string]string{"true": "", "false": "impossible move"} {
		r := fakeRunner(func(int, string) (string, error) {
			return `{"hosts": [{"name": "a", "fenced": ` + fenced + `, "pods": [{"outcome": "Moves", "owner": "StatefulSet/ledger", "to": "b"}]}, {}, {}]}`, nil
		})
		r.driver.Ceph = true
		expectError(t, "fenced: "+fenced, r.checkWhatif(t.Context(), schedule.Step{Argument: "failure"}), want)
	}
}
