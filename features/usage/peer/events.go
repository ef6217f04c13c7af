package peer

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	// eventInterval is shorter than the hour after which an Event expires.
	eventInterval     = 50 * time.Minute
	maxEventsPerRound = 50
	eventsTimeout     = 5 * time.Second
)

// recordEvents shows each volume's warning on its PVC, where its team can see it. It notes that in s, which must not be
// published yet. What fails or exceeds the limit is left to the next round.
func (s *state) recordEvents(ctx context.Context, client kubernetes.Interface, now time.Time) (lastErr error) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	attempts := 0
	for key, v := range s.Volumes {
		warning, found := v.warning()
		if !found || now.Sub(v.EventAt).Abs() < eventInterval {
			continue
		}
		if attempts++; attempts > maxEventsPerRound {
			break
		}
		if _, err := client.CoreV1().Events(v.Claim.Namespace).Create(ctx, newEvent(v.Claim, warning, now), metav1.CreateOptions{}); err != nil {
			lastErr = fmt.Errorf("record an Event for PVC %s: %w", key, err)
			continue
		}
		v.EventAt = now
		s.Volumes[key] = v
	}
	return lastErr
}

func newEvent(c claim, w health.Warning, now time.Time) *corev1.Event {
	reason := "VolumeFillingUp"
	if w.Code == health.VolumeFull {
		reason = "VolumeFull"
	}
	return &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Namespace: c.Namespace, Name: fmt.Sprintf("%s.%x", c.UID, now.Unix())},
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: c.Namespace, Name: c.Name, UID: c.UID},
		Type:           corev1.EventTypeWarning, Reason: reason, Message: w.Message + ". " + w.NextStep,
		Source: corev1.EventSource{Component: "usage-monitor"},
		Count:  1, FirstTimestamp: metav1.NewTime(now), LastTimestamp: metav1.NewTime(now),
	}
}
