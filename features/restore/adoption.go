package restore

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
)

// adopterKinds lists, for a kind, the controllers that adopt its objects by label. They delete those that they do not need.
var adopterKinds = map[string][]string{
	kindPod:        {kindReplicaSet, kindReplicationController, kindStatefulSet, kindDaemonSet, kindJob},
	kindReplicaSet: {kindDeployment},
	kindRevision:   {kindStatefulSet, kindDaemonSet},
}

// selectorOf returns an object's spec.selector. A missing or invalid one matches nothing.
func selectorOf(o *object) labels.Selector {
	fields := section(o, "spec", "selector")
	if fields == nil {
		return labels.Nothing()
	}
	if refOf(o).Kind == kindReplicationController {
		fields = map[string]any{"matchLabels": fields}
	}
	return parseSelector(fields)
}

func anySelectorMatches(selectors []map[string]any, o *object) bool {
	return slices.ContainsFunc(selectors, func(fields map[string]any) bool { return parseSelector(fields).Matches(labels.Set(o.GetLabels())) })
}

func parseSelector(fields map[string]any) labels.Selector {
	var typed metav1.LabelSelector
	if runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &typed) == nil {
		if selector, err := metav1.LabelSelectorAsSelector(&typed); err == nil {
			return selector
		}
	}
	return labels.Nothing()
}

func adopts(controller, o *object) bool {
	if metav1.GetControllerOfNoCopy(o) != nil {
		return false
	}
	if _, isMember := ordinalOf(controller.GetName(), o.GetName()); refOf(controller).Kind == kindStatefulSet && refOf(o).Kind == kindPod && !isMember {
		return false
	}
	return selectorOf(controller).Matches(labels.Set(o.GetLabels()))
}

// checkAdoptsOthers lets a workload adopt only what `kubectl delete --cascade=orphan` has left of it.
func checkAdoptsOthers(p *planner, s *Step) {
	if !s.changes("spec", "selector") {
		return
	}
	controller := manifest(s.saved)
	for _, kind := range []string{kindPod, kindReplicaSet} {
		if !slices.Contains(adopterKinds[kind], s.Kind) {
			continue
		}
		for _, o := range p.live.ofKind(kind) {
			if !adopts(controller, o) {
				continue
			}
			hash, hasPrefix := strings.CutPrefix(o.GetName(), s.Name+"-")
			if isOwn := hasPrefix && (s.Kind == kindStatefulSet || o.GetGenerateName() == s.Name+"-" || o.GetLabels()["pod-template-hash"] == hash); !isOwn {
				s.cancel("it would adopt %s and may delete it: change the labels of that object, and run the restore again", refOf(o))
				return
			}
			s.warn("it adopts the %ss that it left behind, and may replace them or scale them down", o.GetKind())
		}
	}
}

func checkAdoptedByOthers(p *planner, s *Step) {
	if s.Action == Revert && metav1.GetControllerOfNoCopy(s.live) != nil {
		s.omit("a controller has adopted it since the snapshot")
		return
	}
	for _, kind := range adopterKinds[s.Kind] {
		for _, controller := range p.live.ofKind(kind) {
			if adopts(controller, s.saved) {
				s.cancel("%s would adopt it, and may delete it or one of its own: create it with other labels if you need it", refOf(controller))
				return
			}
		}
	}
}
