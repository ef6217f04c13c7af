package restorestate

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/restorehold"
	"github.com/tripod-cluster/tripod/store"
)

// volumeUsers has what writes to the volumes of one namespace.
type volumeUsers struct {
	// pods has the unfinished pods with write access, by name.
	pods map[string]storedPod
	// running has the writes of the pods that have a node, and planned those of other pods and of templates, by volume.
	running, planned map[string][]restorehold.Write
}

// readVolumeUsers returns the users of volumes by namespace. It continues after errors.
func (c *storageCodec) readVolumeUsers(ctx context.Context, s *store.Store) (map[string]volumeUsers, error) {
	all := map[string]volumeUsers{}
	add := func(namespace string, writes []restorehold.Write, isRunning bool) {
		if all[namespace].pods == nil {
			all[namespace] = volumeUsers{map[string]storedPod{}, map[string][]restorehold.Write{}, map[string][]restorehold.Write{}}
		}
		byVolume := all[namespace].planned
		if isRunning {
			byVolume = all[namespace].running
		}
		for _, w := range writes {
			if !slices.Contains(byVolume[w.Volume], w) {
				byVolume[w.Volume] = append(byVolume[w.Volume], w)
			}
		}
	}
	podErr := forEachObject(ctx, c, s, podResource, func(kv *mvccpb.KeyValue, pod *corev1.Pod) error {
		if writes := restorehold.Writes(&pod.Spec); len(writes) > 0 && !podFinished(pod) {
			add(pod.Namespace, writes, pod.Spec.NodeName != "")
			all[pod.Namespace].pods[pod.Name] = storedPod{pod, kv}
		}
		return nil
	})
	templates, templateErr := c.podTemplates(ctx, s)
	errs := []error{podErr, templateErr}
	for _, t := range templates {
		writes, err := t.writes(s)
		add(t.Namespace, writes, false)
		errs = append(errs, err)
	}
	return all, errors.Join(errs...)
}

// writes includes the PVCs of all replicas that a StatefulSet has had.
func (t podTemplate) writes(s *store.Store) ([]restorehold.Write, error) {
	writes := restorehold.Writes(t.spec)
	for _, template := range t.claimTemplates {
		directory := claimPrefix + t.Namespace + "/"
		prefix := directory + template.Name + "-" + t.Name + "-"
		err := forEachKey(s, prefix, func(kv *mvccpb.KeyValue) error {
			if _, err := strconv.Atoi(strings.TrimPrefix(string(kv.Key), prefix)); err == nil {
				spec, claim := *t.spec, &corev1.PersistentVolumeClaimVolumeSource{ClaimName: strings.TrimPrefix(string(kv.Key), directory)}
				spec.Volumes = []corev1.Volume{{Name: template.Name, VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: claim}}}
				writes = append(writes, restorehold.Writes(&spec)...)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return writes, nil
}

// lastWriters returns the containers that have written to a volume last, as far as the state tells.
func (u volumeUsers) lastWriters(volume string) []restorehold.Write {
	if len(u.running[volume]) > 0 {
		return u.running[volume]
	}
	return u.planned[volume]
}

// findVersionHolds returns a hold for each volume on which one of the snapshot's images was replaced with another. Tags
// have no order, so any replacement counts as newer. earlier has the holds that are in effect in latest.
func findVersionHolds(old, latest volumeUsers, earlier []restorehold.Hold) (holds []restorehold.Hold) {
	hasImage := func(writes []restorehold.Write, image string) bool {
		return slices.ContainsFunc(writes, func(w restorehold.Write) bool { return w.Image == image })
	}
	for _, byVolume := range []map[string][]restorehold.Write{old.running, old.planned} {
		for volume, writes := range byVolume {
			newer := slices.DeleteFunc(slices.Clone(latest.lastWriters(volume)), func(w restorehold.Write) bool {
				wasHeld := slices.ContainsFunc(earlier, func(h restorehold.Hold) bool {
					return slices.Contains(h.Volumes, volume) && slices.Contains(h.Outdated, w.Image)
				})
				return wasHeld || hasImage(old.lastWriters(volume), w.Image)
			})
			for _, w := range writes {
				i := slices.IndexFunc(newer, func(n restorehold.Write) bool {
					return n.Container == w.Container || repository(n.Image) == repository(w.Image)
				})
				if i >= 0 && !hasImage(latest.running[volume], w.Image) && !hasImage(latest.planned[volume], w.Image) {
					holds = append(holds, restorehold.Hold{Volumes: []string{volume}, Outdated: []string{w.Image}, Newer: []string{newer[i].Image}})
				}
			}
		}
	}
	return holds
}

// repository returns an image's name without its tag and digest.
func repository(image string) string {
	name, _, _ := strings.Cut(image, "@")
	if colon := strings.LastIndexByte(name, ':'); colon > strings.LastIndexByte(name, '/') {
		return name[:colon]
	}
	return name
}
