package restorehold

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Explain says what a pod waits for because of the hold, and how to release it. Each text completes "waits for".
// stopping has the namespace's pods with StoppingLabel.
func (h Hold) Explain(pod *corev1.Pod, stopping []corev1.Pod) (waits []string) {
	writes := h.Matches(&pod.Spec)
	if len(writes) == 0 {
		return nil
	}
	if h.IsVersionHold() {
		return []string{fmt.Sprintf("a newer version: pod %s would run %s on %s, which %s has had since the restored snapshot; "+
			"apply that version again, or, if the older one can use the data, run `%s`",
			pod.Name, writes[0].Image, writes[0].Volume, strings.Join(h.Newer, " and "), h.ReleaseCommand(pod.Namespace))}
	}
	for i := range stopping {
		shared := slices.IndexFunc(writes, func(w Write) bool { return WritesTo(&stopping[i].Spec, w.Volume) })
		if shared >= 0 {
			waits = append(waits, ExplainStopping(&stopping[i], writes[shared].Volume))
		}
	}
	return waits
}

// ExplainStopping completes "waits for" for a pod with StoppingLabel.
func ExplainStopping(pod *corev1.Pod, volume string) string {
	return fmt.Sprintf("pod %[2]s, which is newer than the restored snapshot, to stop writing to %[3]s on node %[4]s; "+
		"if that host is powered off, run `kubectl -n %[1]s delete pod %[2]s --force`", pod.Namespace, pod.Name, volume, pod.Spec.NodeName)
}

// WritesTo reports whether a pod has write access to a volume.
func WritesTo(spec *corev1.PodSpec, volume string) bool {
	return slices.ContainsFunc(Writes(spec), func(w Write) bool { return w.Volume == volume })
}
