package restore

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// mountLabel marks the pods of MountVolume, and exempts them from holdPolicy.
const mountLabel = "tripod.dev/import-mount"

// MountVolume provisions the volume of a held PVC on a node, and keeps it mounted until the start. It returns the name
// of the PersistentVolume.
func (c *Cluster) MountVolume(ctx context.Context, namespace, name, node string) (string, error) {
	held, err := c.core("namespaces", "").Get(ctx, namespace, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	if importState(held) != stateHeld {
		return "", fmt.Errorf("namespace %s is not held: mount its volumes after `controld import` has completed, and before the start", namespace)
	}
	if _, err := c.core("nodes", "").Get(ctx, node, metav1.GetOptions{}); err != nil {
		return "", fmt.Errorf("%w: choose a node from `kubectl get nodes`", err)
	}
	claims := c.core("persistentvolumeclaims", namespace)
	claim, err := claims.Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	pod, runsOn := mountPod(claim, node), ""
	if err := c.ensure(ctx, pod); err != nil {
		return "", fmt.Errorf("create the pod that mounts the volume: %w", err)
	}
	var readErr error
	err = delay.PollFor(ctx, time.Second, c.RetryFor, func(ctx context.Context) (bool, error) {
		live, err := c.core("pods", namespace).Get(ctx, pod.Name, metav1.GetOptions{})
		if err != nil {
			readErr = err
			return false, err
		}
		runsOn = text(live, "spec", "nodeName")
		return hasCondition(live, "Ready") && live.GetDeletionTimestamp() == nil, nil
	})
	if readErr != nil {
		return "", fmt.Errorf("cannot tell whether the volume is mounted: %w: run the command again", readErr)
	}
	if err != nil {
		return "", fmt.Errorf("the volume is not mounted: %w: see `controld why pod %s/%s`, and delete that pod before you choose another node", err, namespace, pod.Name)
	}
	if runsOn != node {
		return "", fmt.Errorf("the volume is already mounted on node %s: copy the data there", runsOn)
	}
	if claim, err = claims.Get(ctx, name, metav1.GetOptions{}); err != nil {
		return "", err
	}
	return volumeName(claim), mergePatch(ctx, claims, name, "metadata", map[string]any{"annotations": map[string]any{dataSourceKey: nil}})
}

// mountPod returns a pod that passes the restricted Pod Security level, with the image that every node has. It uses
// affinity, because only the scheduler triggers the provisioning of a WaitForFirstConsumer volume.
func mountPod(claim *object, node string) *corev1.Pod {
	container := corev1.Container{Name: "pause", Image: "tripod.local/pause:1", SecurityContext: &corev1.SecurityContext{
		RunAsNonRoot: ptr.To(true), AllowPrivilegeEscalation: ptr.To(false), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}}
	if text(claim, "spec", "volumeMode") == string(corev1.PersistentVolumeBlock) {
		container.VolumeDevices = []corev1.VolumeDevice{{Name: "data", DevicePath: "/data"}}
	} else {
		container.VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
	}
	onNode := corev1.NodeSelectorTerm{MatchFields: []corev1.NodeSelectorRequirement{{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}}
	hash := sha256.Sum256([]byte(claim.GetName()))
	return &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: kindPod},
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("import-mount-%x", hash[:6]), Namespace: claim.GetNamespace(), Labels: map[string]string{mountLabel: "true"}},
		Spec: corev1.PodSpec{
			Containers:                   []corev1.Container{container},
			AutomountServiceAccountToken: ptr.To(false),
			Tolerations:                  []corev1.Toleration{{Operator: corev1.TolerationOpExists}},
			Affinity: &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{onNode}},
			}},
			Volumes: []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.GetName()},
			}}},
		},
	}
}

func (c *Cluster) unmountVolumes(ctx context.Context, namespace string) error {
	err := delay.PollFor(ctx, time.Second, c.RetryFor, func(ctx context.Context) (bool, error) {
		found, err := c.deleteSelected(ctx, "unmounting the volumes", c.core("pods", namespace), metav1.ListOptions{LabelSelector: mountLabel})
		return found == 0, err
	})
	if err != nil {
		return fmt.Errorf("delete the import-mount pods of namespace %s: %w: check that no shell or copy still uses their volumes", namespace, err)
	}
	return nil
}
