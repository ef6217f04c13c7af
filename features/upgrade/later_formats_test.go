package upgrade

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// newCoordinatorWithPackage has controld 2 in its supply, with an additional control field.
func newCoordinatorWithPackage(t *testing.T, field string) *Coordinator {
	k := newFakeClusterWithDatabase(t, Plan{Stage: Done}).coordinator
	k.Supply = &supply.Replicator{Records: k.Records}
	item := supply.Item{Name: "controld_2_amd64", Control: apt.Paragraph("Package: controld\nVersion: 2\nArchitecture: amd64\n" + field + "\n")}
	must(t, k.Records.Write(t.Context(), map[string]any{supply.Dir + "items/" + item.Name: item}))
	return k
}

func TestBegin_LaterFormatIsOneWay(t *testing.T) {
	for _, name := range []string{"Store", "Security", "Fencing", "Ceph"} {
		for number, want := range map[string]bool{"1": false, "10": true, "next": true} {
			p, err := newCoordinatorWithPackage(t, "Tripod-"+name+"-Format: "+number).Begin(t.Context(), Request{})
			if err != nil || (p.OneWay != "") != want {
				t.Errorf("%s format %s: got %q (%v), want one-way: %t", name, number, p.OneWay, err, want)
			}
		}
	}
}

func TestBegin_RefusesTheVersionThatWasRolledBack(t *testing.T) {
	k := newCoordinatorWithPackage(t, "")
	rollback := Plan{ID: "1-back", Request: Request{To: "2"}, Back: true, Stage: Done}
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: rollback.storedPlan()}))
	if _, err := k.Begin(t.Context(), Request{}); !strings.Contains(fmt.Sprint(err), "--to 2") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestCommand_LeavesPlanOfLaterFormatAlone(t *testing.T) {
	for _, stage := range []Stage{Install, Done} {
		k := newCoordinatorWithPackage(t, "")
		plan := fmt.Sprintf(`{"format": 2, "id": "id", "stage": %q, "hosts": [{"role": "peer", "name": "a", "before": {"controld": "1"}}]}`, stage)
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: json.RawMessage(plan)}))
		if _, err := k.Command(t.Context(), "back", nil); err == nil || !strings.Contains(err.Error(), "later version") {
			t.Errorf("stage %s: got %v, want the rollback refused", stage, err)
		}
		if _, err := k.Begin(t.Context(), Request{}); (err == nil) != (stage == Done) {
			t.Errorf("stage %s: got %v, want a new upgrade only after a finished one", stage, err)
		}
	}
}
