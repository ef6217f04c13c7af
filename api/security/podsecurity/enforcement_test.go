package podsecurity

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

func TestProperty_Enforcement_IsOnUnlessAnOldPeerHasServedSinceTheRecord(t *testing.T) {
	property.Check(t, 100, func(rt *rapid.T) {
		s := store.New(store.Options{})
		r := records.Store{Local: s, Proposer: store.NewLocal(s)}
		write := func(values map[string]any) {
			if err := r.Write(t.Context(), values); err != nil {
				rt.Fatal(err)
			}
		}
		var recorded, hasCIS bool
		oldSinceRecord := map[string]bool{}
		for range rapid.IntRange(0, 8).Draw(rt, "steps") {
			peer := rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "peer")
			switch step := rapid.SampledFrom([]string{"record", "delete", "old report", "new report", "cis", "standard"}).Draw(rt, "step"); step {
			case "record":
				write(map[string]any{BaselineKey: BaselineRecord{Format: 1}})
				recorded, oldSinceRecord = true, map[string]bool{}
			case "delete":
				write(map[string]any{BaselineKey: nil})
				recorded = false
			case "old report", "new report":
				oldSinceRecord[peer] = step == "old report"
				write(map[string]any{security.PeerReportsPrefix + peer: PeerSupport{EnforcesBaseline: !oldSinceRecord[peer]}})
			default:
				write(map[string]any{security.Key: security.NewRecord(security.Settings{Profile: security.Profile(step)})})
				hasCIS = step == "cis"
			}
		}
		got, err := ReadEnforcement(s)
		outdated := recorded && (oldSinceRecord["a"] || oldSinceRecord["b"])
		if want := hasCIS || recorded && !outdated; err != nil || got.IsOn() != want || got.IsOutdated() != outdated {
			rt.Fatalf("got %+v, %v; want on: %t, outdated: %t", got, err, want, outdated)
		}
	})
}
