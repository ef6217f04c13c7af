// Package restorehold defines the holds that keep pods away from volumes after a restore of the cluster.
//
// A restore stores each hold in an annotation of its namespace. The API server gives a scheduling gate to every new pod
// that a hold matches, so it does not matter who creates the pod. The leader removes the gate when none matches any more.
package restorehold

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// Gate is the scheduling gate of a held pod, and also its label.
	Gate = "tripod.dev/held-by-restore"
	// StoppingLabel is on the pods that are newer than the snapshot, and stay in the API until they have stopped writing.
	StoppingLabel = "tripod.dev/stopped-by-restore"
	// AnnotationPrefix begins the annotations of a namespace that have its holds.
	AnnotationPrefix = "restore-hold.tripod.dev/"
)

// Hold keeps pods from writing to some volumes. It is a version hold if it has Outdated images. Otherwise it is the
// namespace's writer hold, which matches all pods until those with StoppingLabel are gone.
type Hold struct {
	// Volumes has names from Writes.
	Volumes []string `json:"volumes"`
	// Outdated images must not write to the volumes, because Newer ones have had them since the snapshot.
	Outdated []string `json:"outdated,omitempty"`
	Newer    []string `json:"newer,omitempty"`
	// Since is the time of the restore.
	Since metav1.Time `json:"since,omitzero"`
}

// IsVersionHold is false for a writer hold.
func (h Hold) IsVersionHold() bool { return len(h.Outdated) > 0 }

// Key returns the hold's annotation. It does not depend on the volumes, so one command releases all replicas.
func (h Hold) Key() string {
	if !h.IsVersionHold() {
		return AnnotationPrefix + "writers"
	}
	return fmt.Sprintf("%sversion-%.4x", AnnotationPrefix, sha256.Sum256(fmt.Append(nil, h.Outdated, h.Newer)))
}

// Matches returns the writes of a pod that the hold forbids.
func (h Hold) Matches(spec *corev1.PodSpec) []Write {
	return slices.DeleteFunc(Writes(spec), func(w Write) bool {
		return !slices.Contains(h.Volumes, w.Volume) || h.IsVersionHold() && !slices.Contains(h.Outdated, w.Image)
	})
}

// ReleaseCommand returns the command that ends the hold.
func (h Hold) ReleaseCommand(namespace string) string {
	return fmt.Sprintf("kubectl annotate namespace %s %s-", namespace, h.Key())
}

// Of returns the holds of a namespace, sorted by key. It ignores an annotation that the restore did not write.
func Of(namespace *corev1.Namespace) (holds []Hold) {
	for key, value := range namespace.Annotations {
		if !strings.HasPrefix(key, AnnotationPrefix) {
			continue
		}
		var h Hold
		if json.Unmarshal([]byte(value), &h) == nil && h.Key() == key {
			holds = append(holds, h)
		}
	}
	slices.SortFunc(holds, func(a, b Hold) int { return strings.Compare(a.Key(), b.Key()) })
	return holds
}

// Set replaces the holds of a namespace. It merges those with the same key, and omits those without volumes.
func Set(namespace *corev1.Namespace, holds []Hold) error {
	maps.DeleteFunc(namespace.Annotations, func(key, _ string) bool { return strings.HasPrefix(key, AnnotationPrefix) })
	for _, h := range Merge(holds) {
		value, err := json.Marshal(h)
		if err != nil {
			return fmt.Errorf("encode the hold %s: %w", h.Key(), err)
		}
		metav1.SetMetaDataAnnotation(&namespace.ObjectMeta, h.Key(), string(value))
	}
	return nil
}

// Merge returns one hold for each key that has volumes, sorted by key.
func Merge(holds []Hold) (merged []Hold) {
	byKey := map[string]Hold{}
	for _, h := range holds {
		h.Volumes = slices.Concat(byKey[h.Key()].Volumes, h.Volumes)
		byKey[h.Key()] = h
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if h := byKey[key]; len(h.Volumes) > 0 {
			h.Volumes = slices.Compact(slices.Sorted(slices.Values(h.Volumes)))
			merged = append(merged, h)
		}
	}
	return merged
}

// Matching returns the holds that a pod has to wait for.
func Matching(holds []Hold, spec *corev1.PodSpec) []Hold {
	return slices.DeleteFunc(slices.Clone(holds), func(h Hold) bool { return len(h.Matches(spec)) == 0 })
}

// IsGated reports whether a pod has the Gate.
func IsGated(pod *corev1.Pod) bool {
	return slices.Contains(pod.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: Gate})
}
