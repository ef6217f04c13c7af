package restorestate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/store"
)

// FindReappliedApplications describes the applications that the peers will apply again. It must run after CarryForward.
func FindReappliedApplications(ctx context.Context, restored, replaced *store.Store, keys Keyring) (changes []string, err error) {
	describe := func(kv *mvccpb.KeyValue) error {
		latest, latestErr := keys.readRecord(ctx, kv)
		old, oldErr := keys.readRecord(ctx, findRecord(restored, strings.TrimPrefix(path.Base(string(kv.Key)), recordNamePrefix)))
		if err := errors.Join(latestErr, oldErr); err != nil {
			return err
		}
		if change := applications.DescribeChangeAfterRestore(old, latest); change != "" {
			changes = append(changes, change)
		}
		return nil
	}
	err = forEachRecord(replaced, describe)
	return changes, err
}

// FindStoppedPods counts the running pods that restored lacks, in total and for each workload. It must run after all
// changes to pods. The arguments and the handling of errors are those of InvalidateAttachments.
func FindStoppedPods(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (total int, workloads []string, err error) {
	if replaced == nil {
		return 0, nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	running, stopped := map[string]int{}, map[string]int{}
	err = forEachKey(replaced, podPrefix, func(kv *mvccpb.KeyValue) error {
		pod, old := &corev1.Pod{}, &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, pod); err != nil || pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil {
			return err
		}
		running[workloadName(pod)]++
		if !c.get(ctx, restored, podResource, string(kv.Key), old) || old.UID != pod.UID || old.Spec.NodeName != pod.Spec.NodeName || old.DeletionTimestamp != nil {
			stopped[workloadName(pod)]++
			total++
		}
		return nil
	})
	for _, name := range slices.Sorted(maps.Keys(stopped)) {
		workloads = append(workloads, fmt.Sprintf("%s: %d of %d", name, stopped[name], running[name]))
	}
	return total, workloads, err
}

func workloadName(pod *corev1.Pod) string {
	kind, name := "Pod", pod.Name
	if owner := metav1.GetControllerOf(pod); owner != nil {
		kind, name = owner.Kind, owner.Name
	}
	if deployment, ok := strings.CutSuffix(name, "-"+pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]); ok && kind == "ReplicaSet" {
		kind, name = "Deployment", deployment
	}
	return kind + " " + pod.Namespace + "/" + name
}
