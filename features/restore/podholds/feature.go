// Package podholds ends the holds that a restore has put on volumes, and releases their pods. Package restorehold
// describes the holds.
//
// It writes the holds of namespaces and the scheduling gates of pods. It deletes a held pod, which has never run, if its
// StatefulSet has a newer template. A gate is removed only after the API has shown that no hold matches its pod.
package podholds

import (
	"context"
	"log/slog"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const syncInterval = 2 * time.Second

// Feature releases pods on the leader, and warns of those that wait for the operator.
func Feature(api feature.API, log *slog.Logger) feature.Feature {
	release := feature.ReadyAtOnce("restore-holds", func(ctx context.Context) error {
		r, lastError := &releaser{}, ""
		delay.Repeat(ctx, syncInterval, func() {
			switch err := r.syncWhenReady(ctx, api); {
			case err == nil:
				lastError = ""
			case ctx.Err() == nil && err.Error() != lastError:
				lastError = err.Error()
				log.Warn("cannot release the pods that a restore holds; retrying", "err", err)
			}
		})
		return nil
	})
	return feature.Feature{LeaderTasks: []feature.LeaderTask{release}, Check: func(ctx context.Context, _ *peer.Status) []health.Warning {
		const subject = "the pods that a restore holds"
		client, namespaces, err := connect(api)
		if err != nil {
			return []health.Warning{feature.Unchecked("", subject, err)}
		}
		warnings, err := heldPodWarnings(ctx, client, namespaces)
		if err != nil {
			return []health.Warning{feature.Unchecked("", subject, err)}
		}
		return warnings
	}}
}

func (r *releaser) syncWhenReady(ctx context.Context, api feature.API) error {
	if err := api.AwaitReady(ctx); err != nil {
		return err
	}
	client, namespaces, err := connect(api)
	if err != nil {
		return err
	}
	return r.sync(ctx, client, namespaces)
}

// connect returns a client, and the namespaces in the API server's cache.
func connect(api feature.API) (kubernetes.Interface, []*corev1.Namespace, error) {
	client, err := api.Client()
	if err != nil {
		return nil, nil, err
	}
	namespaces, err := api.Informers().Core().V1().Namespaces().Lister().List(labels.Everything())
	return client, namespaces, err
}
