package workload

import (
	"cmp"
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// The namespace and the StatefulSet of manifests/archive.yaml.
const (
	ArchiveNamespace = "site-archive"
	archiveName      = "archive"
)

// ArchivePods lists the pods of manifests/archive.yaml by ordinal.
var ArchivePods = []string{"archive-0", "archive-1"}

// ClaimOf returns the name of the PVC of a ledger or archive pod.
func ClaimOf(pod string) string { return "data-" + pod }

// ArchiveClaim returns the PVC of an archive pod.
func ArchiveClaim(ctx context.Context, d *driver.Driver, pod string) (*corev1.PersistentVolumeClaim, error) {
	return d.API.CoreV1().PersistentVolumeClaims(ArchiveNamespace).Get(ctx, ClaimOf(pod), metav1.GetOptions{})
}

// DeleteArchiveNamespace deletes the archive's namespace while its pods write, and waits until it is gone.
func DeleteArchiveNamespace(ctx context.Context, d *driver.Driver, recorder *history.Recorder, claims []*corev1.PersistentVolumeClaim) error {
	var namespace *corev1.Namespace
	err := driver.Retry(ctx, func(ctx context.Context) (err error) {
		namespace, err = d.API.CoreV1().Namespaces().Get(ctx, ArchiveNamespace, metav1.GetOptions{})
		return err
	})
	if err != nil {
		return err
	}
	recordDeletions(recorder, "Namespace/"+ArchiveNamespace, "StatefulSet/"+archiveName)
	for _, claim := range claims {
		recordClaimDeletion(recorder, claim.Name, claim.Spec.VolumeName)
	}
	return deleteUntilGone(ctx, namespace, d.API.CoreV1().Namespaces().Delete)
}

// DeleteLastArchiveClaim deletes the PVC of the last archive pod while that pod stops, and waits until the PVC is gone. The
// StatefulSet is scaled down first, because it would create an empty PVC.
func DeleteLastArchiveClaim(ctx context.Context, d *driver.Driver, recorder *history.Recorder, claim *corev1.PersistentVolumeClaim) error {
	if err := ScaleArchive(ctx, d, len(ArchivePods)-1); err != nil {
		return err
	}
	recordClaimDeletion(recorder, claim.Name, claim.Spec.VolumeName)
	return deleteUntilGone(ctx, claim, d.API.CoreV1().PersistentVolumeClaims(ArchiveNamespace).Delete)
}

// deleteUntilGone names the object's UID, because a paused peer may carry out a request after the object has been brought back.
func deleteUntilGone(ctx context.Context, object metav1.Object, remove func(context.Context, string, metav1.DeleteOptions) error) error {
	return driver.Retry(ctx, func(ctx context.Context) error {
		if err := remove(ctx, object.GetName(), *metav1.NewPreconditionDeleteOptions(string(object.GetUID()))); !apierrors.IsNotFound(err) {
			return cmp.Or(err, fmt.Errorf("%s is still being deleted", object.GetName()))
		}
		return nil
	})
}

// ScaleArchive uses an update, because a paused peer may carry out a patch after a later one.
func ScaleArchive(ctx context.Context, d *driver.Driver, replicas int) error {
	sets := d.API.AppsV1().StatefulSets(ArchiveNamespace)
	return driver.Retry(ctx, func(ctx context.Context) error {
		scale, err := sets.GetScale(ctx, archiveName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		scale.Spec.Replicas = int32(replicas)
		_, err = sets.UpdateScale(ctx, archiveName, scale, metav1.UpdateOptions{})
		return err
	})
}

// ReadUndeletedVolumes waits until archive pods write again, and records what their volumes contain.
func ReadUndeletedVolumes(ctx context.Context, d *driver.Driver, recorder *history.Recorder, pods []string) error {
	for _, pod := range pods {
		records, err := readVolume(ctx, d, ArchiveNamespace, pod)
		if err != nil {
			return err
		}
		recorder.WithHistory(func(h *history.History) {
			h.Undeletions = append(h.Undeletions, history.Undeletion{Pod: pod, ReadAt: time.Now(), Records: records})
		})
	}
	return nil
}
