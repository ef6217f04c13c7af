package node

import (
	"context"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/power/sitepower"
)

// recordingAgent has one pod for each phase, once it knows its pods.
type recordingAgent struct {
	podStopper
	podsKnown bool
	stopped   []string
}

func (a *recordingAgent) StopPods(_ context.Context, _ time.Duration, selected func(*corev1.Pod) bool) error {
	for _, phase := range []string{"storage", "databases", "applications"} {
		if a.podsKnown && selected(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{sitepower.PhaseAnnotation: phase}}}) {
			a.stopped = append(a.stopped, phase)
		}
	}
	return nil
}

func TestStopPods_KeepsTheOrderIfPodsAreKnownLate(t *testing.T) {
	for knownFrom := range sitepower.Nodes {
		agent := &recordingAgent{}
		phases := &sitePhases{agent: agent}
		for phase := range sitepower.Nodes {
			agent.podsKnown = phase >= knownFrom
			if err := phases.stopPods(t.Context(), phase); err != nil {
				t.Fatal(err)
			}
		}
		if want := []string{"applications", "databases", "storage"}; !slices.Equal(agent.stopped, want) {
			t.Errorf("with pods known from the %s phase: got %v, want %v", knownFrom, agent.stopped, want)
		}
	}
}
