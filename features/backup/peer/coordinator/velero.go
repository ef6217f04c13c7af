package coordinator

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// The annotations are described in Velero's manual, under "File System Backup" and "Restore Hooks".
const (
	veleroVolumesAnnotation = "backup.velero.io/backup-volumes"
	veleroRestoreHookDomain = ".hook.restore.velero.io/"
)

const requestedReason = "the pod's annotation " + veleroVolumesAnnotation + " names it, but only PVCs can be backed up: " +
	"put its data on a PVC, remove it from the annotation, or annotate the pod with " + sitebackup.ExcludeAnnotation + "=true"

// requestedVolumes returns the volumes without a PVC that a pod asks Velero to save. Typically, a hook writes a dump there.
func requestedVolumes(pod *podtable.Row) (names []string) {
	list := pod.Annotations[veleroVolumesAnnotation]
	if list == "" {
		return nil
	}
	requested := strings.Split(strings.ReplaceAll(list, " ", ""), ",")
	for _, v := range pod.Pod().Spec.Volumes {
		if slices.Contains(requested, v.Name) && !isInSet(v) {
			names = append(names, v.Name)
		}
	}
	return names
}

// isInSet reports whether a volume's content is a PVC's, or comes from the cluster snapshot or the supply.
func isInSet(v corev1.Volume) bool {
	return v.PersistentVolumeClaim != nil || v.Ephemeral != nil ||
		v.ConfigMap != nil || v.Secret != nil || v.Projected != nil || v.DownwardAPI != nil || v.Image != nil
}

func hasRestoreHooks(pod *podtable.Row) bool {
	for key := range pod.Annotations {
		if strings.Contains(key, veleroRestoreHookDomain) {
			return true
		}
	}
	return false
}
