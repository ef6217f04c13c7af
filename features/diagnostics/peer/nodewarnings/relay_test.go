package nodewarnings

import (
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var start = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// report is the last one of the node n1.
type report struct {
	time     time.Time
	warnings []health.Warning
}

func (r report) NodeWarnings() map[string][]health.Warning {
	return map[string][]health.Warning{"n1": r.warnings}
}
func (r report) NodeReportTime(string) time.Time { return r.time }

func oneNode(ready corev1.ConditionStatus) []*corev1.Node {
	return []*corev1.Node{{
		ObjectMeta: metav1.ObjectMeta{Name: "n1"},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
	}}
}

func TestRelay_Histories(t *testing.T) {
	type step struct {
		at, reportAge time.Duration
		// since is when the node says that the warning began.
		since                    time.Duration
		cleared, dead, isRemoved bool
		want                     bool
	}
	const minute = time.Minute
	for name, c := range map[string]struct {
		code  health.Code
		steps []step
	}{
		"hardware":                {health.RAIDDegraded, []step{{want: true}, {at: minute, cleared: true, want: true}, {at: holdTime, cleared: true}}},
		"brief problem":           {health.BGPFailing, []step{{}, {at: 4 * minute}, {at: 5 * minute, cleared: true}, {at: 6 * minute, since: 6 * minute}}},
		"lasting problem":         {health.BGPFailing, []step{{at: minute}, {at: lastingAfter, want: true}}},
		"the peer has restarted":  {health.BGPFailing, []step{{at: time.Hour, want: true}}},
		"the node's clock is off": {health.TimeNotSynchronized, []step{{since: time.Hour}, {at: lastingAfter, since: time.Hour, want: true}}},
		"noded restarts": {health.HostLeftovers, []step{
			{at: time.Hour, want: true}, {at: 62 * minute, cleared: true, want: true}, {at: 63 * minute, since: 62 * minute, want: true},
		}},
		"brief problem before an outage": {health.BGPFailing, []step{{}, {at: 10 * minute, reportAge: 10 * minute}}},
		"silent node":                    {health.DiskWorn, []step{{want: true}, {at: time.Hour, reportAge: time.Hour}}},
		"dead node":                      {health.DiskWorn, []step{{want: true}, {dead: true}, {cleared: true}}},
		"removed node":                   {health.DiskWorn, []step{{want: true}, {isRemoved: true}, {cleared: true}}},
		"known from a Node":              {health.NodePressure, []step{{at: time.Hour}}},
		"critical component":             {health.ClusterDNSFailing, []step{{at: time.Hour}}},
		"not a node's code":              {health.QuorumLost, []step{{at: time.Hour}}},
		"advice":                         {health.DiskUnchecked, []step{{at: time.Hour}}},
	} {
		var r relay
		for i, s := range c.steps {
			nodes := oneNode(corev1.ConditionTrue)
			reported := report{start.Add(s.at - s.reportAge), []health.Warning{{Code: c.code, Message: "on n1, it is broken", Since: start.Add(s.since)}}}
			switch {
			case s.cleared:
				reported.warnings = nil
			case s.dead:
				nodes = oneNode(corev1.ConditionUnknown)
			case s.isRemoved:
				nodes = nil
			}
			var want []string
			if s.want {
				want = []string{"on node n1, it is broken"}
			}
			if got := health.Messages(r.update(nodes, reported, start.Add(s.at))); !slices.Equal(got, want) {
				t.Errorf("%s, step %d: got %q, want %q", name, i, got, want)
			}
		}
	}
}

func TestProperty_NodeControlsOnlyBoundedTextAboutItself(t *testing.T) {
	text := rapid.Custom(func(t *rapid.T) string {
		return strings.Repeat(rapid.String().Draw(t, "text"), rapid.IntRange(1, 100).Draw(t, "repeats"))
	})
	codes := []health.Code{health.DiskWorn, health.RAIDDegraded, health.BGPFailing, health.QuorumLost, "unknown"}
	warning := rapid.Custom(func(t *rapid.T) health.Warning {
		return health.Warning{
			Code: rapid.SampledFrom(codes).Draw(t, "code"), Severity: health.SeverityInfo, Host: "n2", NextStep: "Run this.",
			Subject: text.Draw(t, "subject"), Message: text.Draw(t, "message"), Since: time.Unix(rapid.Int64Range(-1<<40, 1<<40).Draw(t, "since"), 0),
		}
	})
	property.Check(t, 30, func(t *rapid.T) {
		var r relay
		for range 3 {
			reported := append([]health.Warning{{Code: health.DiskErrors}}, rapid.SliceOfN(warning, 0, 40).Draw(t, "warnings")...)
			got := r.update(oneNode(corev1.ConditionTrue), report{start, reported}, start)
			if len(got) == 0 || len(got) > maxPerNode {
				t.Fatalf("got %d warnings, want 1 to %d", len(got), maxPerNode)
			}
			for _, w := range got {
				definition, _ := health.Lookup(w.Code)
				if definition.Relay == health.RelayNever || w.Host != "n1" || !w.Relayed || w.Severity != definition.Severity || w.NextStep != definition.NextStep {
					t.Fatalf("got %+v, want a relayed warning of n1 with the catalog's fields", w)
				}
				if all := w.Subject + w.Message; all != health.Printable(all) || len(all) > maxMessageBytes+maxSubjectBytes+20 || w.Since.After(start) {
					t.Fatalf("got %+v, want short and printable text, and no time in the future", w)
				}
			}
		}
	})
}
