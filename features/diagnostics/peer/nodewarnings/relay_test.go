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
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func oneNode(ready corev1.ConditionStatus) []*corev1.Node {
	return []*corev1.Node{{
		ObjectMeta: metav1.ObjectMeta{Name: "n1"},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
	}}
}

func TestRelay_ShowsOnlyReadyNodes(t *testing.T) {
	worn := health.Warning{Code: health.DiskWorn, Message: "on n1, it is broken", Since: time.Unix(1e9, 0)}
	reported := map[string][]health.Warning{"n1": {worn, worn}, "removed": {worn}}
	got := relay(oneNode(corev1.ConditionTrue), reported)
	if !slices.Equal(health.Messages(got), []string{"on node n1, it is broken"}) || !got[0].Since.Equal(worn.Since) {
		t.Errorf("got %+v, want the warning of n1 once, with its time", got)
	}
	if got := relay(oneNode(corev1.ConditionUnknown), reported); len(got) > 0 {
		t.Errorf("got %+v for a dead node, want nothing", got)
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
		reported := append([]health.Warning{{Code: health.DiskErrors}}, rapid.SliceOfN(warning, 0, 40).Draw(t, "warnings")...)
		got := relay(oneNode(corev1.ConditionTrue), map[string][]health.Warning{"n1": usage.BoundWarnings("n1", reported)})
		if len(got) == 0 || len(got) > usage.MaxWarnings {
			t.Fatalf("got %d warnings, want 1 to %d", len(got), usage.MaxWarnings)
		}
		for _, w := range got {
			definition, _ := health.Lookup(w.Code)
			if definition.Relay == health.RelayNever || w.Host != "n1" || !w.Relayed || w.Severity != definition.Severity || w.NextStep != definition.NextStep {
				t.Fatalf("got %+v, want a relayed warning of n1 with the catalog's fields", w)
			}
			if all := w.Subject + w.Message; all != health.Printable(all) || len(all) > 700 || !w.Since.IsZero() {
				t.Fatalf("got %+v, want short and printable text, and not the node's time", w)
			}
		}
	})
}
