//go:build system

package differential

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// record is what one side's watches have shown of one history.
type record struct {
	entries map[types.UID]entry
	// versions maps the hashes of pod templates, which differ between the sides, to the templates' versions.
	versions  map[string]string
	lastWrite time.Time

	// These fields cover the time since the last comparison.
	writes   int
	bounds   map[string]bounds // by the label app
	slow     map[string]bool   // the workloads that had minReadySeconds at the last comparison
	feasible map[string]string // the nodes that the scheduler first offered, by pod
}

type entry struct {
	object object
	items  []item
}

// bounds summarizes how the pods of one workload changed.
type bounds struct {
	created, mostExisting, fewestAvailable int
	// withdrawn counts the pods that were deleted before they had a node. They vanish at once, so the order of two
	// controllers' writes decides whether they existed beside their replacements.
	withdrawn int
}

func newRecord() *record {
	return &record{entries: map[types.UID]entry{}, versions: map[string]string{}, bounds: map[string]bounds{}, feasible: map[string]string{}}
}

var imageVersion = regexp.MustCompile(`"image":"app:(v\d)"`)

// apply records an event, in which either object may be nil. It reports whether anything that is compared has changed.
func (r *record) apply(old, current object) bool {
	var before, after entry
	if old != nil {
		before = r.entries[old.GetUID()]
		delete(r.entries, old.GetUID())
	}
	if current != nil {
		after = entry{object: current, items: describe(current)}
		r.entries[current.GetUID()] = after
	}
	switch o := cmp.Or(current, old).(type) {
	case *appsv1.ReplicaSet:
		r.versions[o.Labels[appsv1.DefaultDeploymentUniqueLabelKey]] = o.Labels[versionLabel]
	case *appsv1.ControllerRevision:
		hash := cmp.Or(o.Labels[appsv1.ControllerRevisionHashLabelKey], o.Labels[revisionHashLabel])
		r.versions[hash] = string(imageVersion.FindSubmatch(o.Data.Raw)[1])
	case *corev1.Pod:
		r.countPod(o, before.object == nil || before.object.GetUID() != o.UID, current == nil)
	}
	changed := !slices.EqualFunc(before.items, after.items, sameItem)
	if changed {
		r.lastWrite = time.Now()
		r.writes++
	}
	return changed
}

func (r *record) countPod(pod *corev1.Pod, created, deleted bool) {
	app := pod.Labels[appLabel]
	existing, available := r.countPods(app)
	b := r.bounds[app]
	b.mostExisting, b.fewestAvailable = max(b.mostExisting, existing), min(b.fewestAvailable, available)
	if created {
		b.created++
	}
	if deleted && pod.Spec.NodeName == "" {
		b.withdrawn++
	}
	r.bounds[app] = b
}

func (r *record) countPods(app string) (existing, available int) {
	for _, e := range r.entries {
		if pod, ok := e.object.(*corev1.Pod); ok && pod.Labels[appLabel] == app && !isTerminal(pod) {
			existing++
			if isActive(pod) && isReady(pod) && (!r.slow[app] || isLongReady(pod)) {
				available++
			}
		}
	}
	return existing, available
}

// restart begins the period of the next comparison.
func (r *record) restart() {
	r.bounds, r.feasible = map[string]bounds{}, map[string]string{}
	r.slow, r.writes = map[string]bool{}, 0
	for _, e := range r.entries {
		if template, minReadySeconds := rolloutSpec(e.object); minReadySeconds > 0 {
			r.slow[template.Labels[appLabel]] = true
		}
	}
	for _, e := range r.entries {
		if pod, ok := e.object.(*corev1.Pod); ok {
			existing, available := r.countPods(pod.Labels[appLabel])
			r.bounds[pod.Labels[appLabel]] = bounds{mostExisting: existing, fewestAvailable: available}
		}
	}
}
