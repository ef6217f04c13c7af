package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/ephemeral"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// pods returns the pods that the job names, and those that have begun to use its volumes since it was planned.
func (b backup) pods(ctx context.Context) (pods []*v1.Pod, err error) {
	for _, pod := range b.cfg.Pods() {
		if len(b.usedVolumes(pod)) > 0 || slices.Contains(b.job.PodUIDs, string(pod.UID)) {
			pods = append(pods, pod)
		}
	}
	for _, uid := range b.job.PodUIDs {
		if slices.ContainsFunc(pods, func(pod *v1.Pod) bool { return string(pod.UID) == uid }) {
			continue
		}
		running, err := runningContainers(ctx, b.cfg.Runtime, types.UID(uid))
		if err != nil {
			return nil, err
		}
		if len(running) > 0 {
			return nil, fmt.Errorf("noded has not yet loaded the running pod with the UID %s: %w when the node is Ready", uid, sitebackup.ErrDisturbed)
		}
	}
	slices.SortFunc(pods, func(a, b *v1.Pod) int { return strings.Compare(a.Name, b.Name) })
	return pods, nil
}

// usedVolumes returns the indexes of the job's volumes that a pod uses.
func (b backup) usedVolumes(pod *v1.Pod) (indexes []int) {
	for _, volume := range pod.Spec.Volumes {
		claim := sitebackup.Claim{Namespace: pod.Namespace}
		switch {
		case volume.PersistentVolumeClaim != nil:
			claim.Name = volume.PersistentVolumeClaim.ClaimName
		case volume.Ephemeral != nil:
			claim.Name = ephemeral.VolumeClaimName(pod, &volume)
		}
		if i := slices.IndexFunc(b.job.Volumes, func(v sitebackup.BackupVolume) bool { return v.Claim == claim && !v.ClaimDeleted }); i >= 0 {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// podCgroups returns the cgroups of the pods that use the job's volumes.
func (b backup) podCgroups() (cgroups []string, err error) {
	for _, pod := range b.cfg.Pods() {
		if len(b.usedVolumes(pod)) == 0 {
			continue
		}
		cgroup, err := b.cfg.PodCgroup(pod.UID)
		if err != nil {
			return nil, err
		}
		if cgroup != "" {
			cgroups = append(cgroups, cgroup)
		}
	}
	return cgroups, nil
}

// checkLatePods fails if a pod that started after podCgroups may have made the capture inconsistent. The driver can need
// the cgroup of a pod with a raw block volume or with several volumes.
func (b backup) checkLatePods(ctx context.Context, cgroups []string, views []sitebackup.View) error {
	for _, pod := range b.cfg.Pods() {
		if used := b.usedVolumes(pod); len(used) == 0 || len(used) == 1 && !views[used[0]].Block {
			continue
		}
		if cgroup, err := b.cfg.PodCgroup(pod.UID); err == nil && slices.Contains(cgroups, cgroup) {
			continue
		}
		running, err := runningContainers(ctx, b.cfg.Runtime, pod.UID)
		if err != nil {
			return err
		}
		if len(running) > 0 {
			return fmt.Errorf("pod %s/%s started while its volumes were being captured: %w", pod.Namespace, pod.Name, sitebackup.ErrDisturbed)
		}
	}
	return nil
}
