package workload

import (
	"cmp"
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// recordDeletions allows the objects with the given keys to go. It must be called before the request.
func recordDeletions(recorder *history.Recorder, keys ...string) {
	recorder.WithHistory(func(h *history.History) {
		for _, key := range keys {
			h.Deletions = append(h.Deletions, history.Deletion{At: time.Now(), ObjectKey: key})
		}
	})
}

func recordClaimDeletion(recorder *history.Recorder, claim, volume string) {
	recordDeletions(recorder, "PersistentVolumeClaim/"+claim, "PersistentVolume/"+volume)
}

// AwaitVolumeDeletion waits until a PersistentVolume is gone.
func AwaitVolumeDeletion(ctx context.Context, d *driver.Driver, volume string) error {
	return driver.Retry(ctx, func(ctx context.Context) error {
		if _, err := d.API.CoreV1().PersistentVolumes().Get(ctx, volume, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return cmp.Or(err, fmt.Errorf("the PersistentVolume %s of a deleted PVC still exists", volume))
		}
		return nil
	})
}
