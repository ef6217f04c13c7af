package elapsed

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// Name is the name of the ConfigMap in kube-system that stores the record.
	Name                   = "controld-clock"
	clockSpansConfigMapKey = "spans"
	// saveInterval is how often the record is written.
	saveInterval = time.Minute
	// maxCountedLeaderlessTime is the longest time without a leader that still counts as elapsed.
	maxCountedLeaderlessTime = 3 * saveInterval
)

// Resume continues the record that a previous leader stored, if there is one. It retries until the read succeeds or ctx
// ends.
func (r *Record) Resume(ctx context.Context, client kubernetes.Interface, log *slog.Logger) {
	for logged := false; ; logged = true {
		err := r.loadClockSpans(ctx, client)
		if err == nil || ctx.Err() != nil {
			return
		}
		if !logged {
			log.Warn("cannot read the clock history; controllers are waiting for it", "err", err)
		}
		if !delay.Sleep(ctx, time.Second) {
			return
		}
	}
}

func (r *Record) loadClockSpans(ctx context.Context, client kubernetes.Interface) error {
	m, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the clock history (config map %s/%s): %w", metav1.NamespaceSystem, Name, err)
	}
	var spans []steadyClockSpan
	if err := json.Unmarshal([]byte(m.Data[clockSpansConfigMapKey]), &spans); err != nil || len(spans) == 0 {
		return nil //nolint:nilerr // the record is corrupt; starting a new one makes nothing look older
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advanceToNow()
	own, last := r.spans[0], &spans[len(spans)-1]
	if gap := own.From.Sub(last.To); gap >= -clockJumpThreshold && gap <= maxCountedLeaderlessTime {
		last.To = own.To
		r.spans = spans
		return nil
	}
	own.At = last.end()
	r.spans = spans
	r.addClockSpan(own)
	return nil
}

// Keep saves the record periodically until ctx ends.
func (r *Record) Keep(ctx context.Context, client kubernetes.Interface, log *slog.Logger) {
	t := time.NewTicker(saveInterval)
	defer t.Stop()
	known := 0
	for {
		r.mu.Lock()
		r.advanceToNow()
		spans := slices.Clone(r.spans)
		r.mu.Unlock()
		if last := spans[len(spans)-1]; known != 0 && len(spans) != known {
			log.Warn("the clock of this host has jumped; age-based deletion uses the time that really elapsed", "now", last.From)
		}
		known = len(spans)
		if err := saveClockSpans(ctx, client, spans); err != nil && ctx.Err() == nil {
			log.Debug("cannot save the clock history; retrying in a minute", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

func saveClockSpans(ctx context.Context, client kubernetes.Interface, spans []steadyClockSpan) error {
	b, err := json.Marshal(spans)
	if err != nil {
		return err
	}
	m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: Name, Namespace: metav1.NamespaceSystem}, Data: map[string]string{clockSpansConfigMapKey: string(b)}}
	api := client.CoreV1().ConfigMaps(m.Namespace)
	if _, err = api.Update(ctx, m, metav1.UpdateOptions{}); apierrors.IsNotFound(err) {
		_, err = api.Create(ctx, m, metav1.CreateOptions{})
	}
	return err
}
