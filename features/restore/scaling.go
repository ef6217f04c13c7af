package restore

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const retentionPolicy = "persistentVolumeClaimRetentionPolicy"

func replicas(workload *object) int64 { return number(workload, "spec", "replicas") }

func deletesClaimsWhenScaled(o *object) bool {
	return refOf(o).Kind == kindStatefulSet && text(o, "spec", retentionPolicy, "whenScaled") == "Delete"
}

// ordinals returns the range of a StatefulSet's pod numbers, which excludes end.
func ordinals(set *object) (first, end int64) {
	first = number(set, "spec", "ordinals", "start")
	return first, first + replicas(set)
}

// ordinalOf parses a name of the form PREFIX-NUMBER.
func ordinalOf(prefix, name string) (int64, bool) {
	suffix, hasPrefix := strings.CutPrefix(name, prefix+"-")
	ordinal, err := strconv.ParseInt(suffix, 10, 32)
	return ordinal, hasPrefix && err == nil
}

func scales(autoscaler, workload *object) bool {
	return text(autoscaler, "spec", "scaleTargetRef", "name") == workload.GetName() && text(autoscaler, "spec", "scaleTargetRef", "kind") == workload.GetKind()
}

// isAutoscaled reports whether a HorizontalPodAutoscaler scales the workload. It leaves one with zero replicas alone.
func (s *State) isAutoscaled(workload *object) bool {
	return replicas(workload) > 0 && slices.ContainsFunc(s.ofKind(kindAutoscaler), func(o *object) bool { return scales(o, workload) })
}

// checkScaleDown cancels the step of a StatefulSet that would lose replicas together with their PVCs.
func checkScaleDown(p *planner, s *Step) {
	if !deletesClaimsWhenScaled(s.saved) {
		return
	}
	first, end := ordinals(s.saved)
	if s.Action == Revert {
		if liveFirst, liveEnd := ordinals(s.live); first > liveFirst || end < liveEnd {
			s.cancel("reverting it would scale it down and delete PVCs: scale it yourself, and run the restore again")
			return
		}
	}
	for _, pod := range p.live.ofKind(kindPod) { // Pods are left by `kubectl delete --cascade=orphan`.
		if ordinal, isMember := ordinalOf(s.Name, pod.GetName()); s.Action == Create && isMember && (ordinal < first || ordinal >= end) {
			s.cancel("it would adopt more pods than it had replicas, scale down and delete their PVCs: delete those pods, which keeps their PVCs, and run the restore again")
			return
		}
	}
	// The current autoscaler counts even if the plan reverts it, because that update may fail.
	for _, autoscaler := range p.live.ofKind(kindAutoscaler) {
		differs := p.steps[refOf(autoscaler)] != nil
		if differs && scales(autoscaler, s.saved) && s.changes("spec", "replicas") && minReplicas(autoscaler) < replicas(s.saved) {
			s.cancel("%s differs from the snapshot, and could scale it down and delete PVCs: run the restore again when that autoscaler is reverted or deleted", refOf(autoscaler))
			return
		}
	}
}

// checkRetentionPolicy never returns to the policy Delete, which would apply to PVCs that the plan shows as kept.
func checkRetentionPolicy(_ *planner, s *Step) {
	for _, event := range []string{"whenScaled", "whenDeleted"} {
		if path := []string{"spec", retentionPolicy, event}; s.live != nil && text(s.saved, path...) == "Delete" && s.changes(path...) {
			s.keepField(path...)
			s.warn("it keeps %s: Retain, because the old policy can delete PVCs: change it yourself", event)
		}
	}
}

func checkSkippedClaims(p *planner, s *Step) {
	first, end := ordinals(s.saved)
	for _, template := range items(s.saved, "spec", "volumeClaimTemplates") {
		prefix := (&object{Object: template}).GetName() + "-" + s.Name
		for _, claim := range p.saved.ofKind(kindClaim) {
			if ordinal, isMember := ordinalOf(prefix, claim.GetName()); isMember && first <= ordinal && ordinal < end && p.result(refOf(claim)) == nil {
				s.warn("it creates an empty volume in place of %s, which is not restored", refOf(claim))
			}
		}
	}
}

func minReplicas(autoscaler *object) int64 {
	if field(autoscaler, "spec", "minReplicas") == nil {
		return 1
	}
	return number(autoscaler, "spec", "minReplicas")
}

func checkAutoscaler(p *planner, s *Step) {
	if !s.changes("spec") {
		return
	}
	limit := number(s.saved, "spec", "maxReplicas")
	for ref, target := range p.live.objects {
		switch {
		case !scales(s.saved, target):
		case !deletesClaimsWhenScaled(target):
			if limit < replicas(target) {
				s.warn("it scales %s down from %d to at most %d replicas: raise its maxReplicas if the load needs more", ref, replicas(target), limit)
			}
		case limit < replicas(target), minReplicas(s.saved) < replicas(target) && s.mayRecommendFewerReplicas():
			s.cancelAutoscaler(target)
		default:
			s.scaleTarget = target
		}
	}
}

// mayRecommendFewerReplicas reports whether the restored autoscaler can scale down under a load at which nothing does now.
func (s *Step) mayRecommendFewerReplicas() bool {
	return s.Action == Create || minReplicas(s.saved) < minReplicas(s.live) || slices.ContainsFunc(s.Fields, func(f FieldChange) bool {
		return strings.HasPrefix(f.Path, "spec.") && f.Path != "spec.minReplicas" && f.Path != "spec.maxReplicas"
	})
}

func (s *Step) cancelAutoscaler(target *object) {
	s.cancel("it could scale %s down from %d replicas and delete PVCs: set whenScaled to Retain in that StatefulSet, and run the restore again", refOf(target), replicas(target))
}

// confirmNotScaledUp fails if a StatefulSet has more replicas than when its autoscaler was checked.
func (c *Cluster) confirmNotScaledUp(ctx context.Context, planned *object) error {
	client, err := c.resource(planned.GroupVersionKind(), planned.GetNamespace())
	if err != nil {
		return err
	}
	live, err := client.Get(ctx, planned.GetName(), metav1.GetOptions{})
	if err != nil {
		return err
	}
	if replicas(live) > replicas(planned) {
		return fmt.Errorf("%s: %w", refOf(planned), errChangedMeanwhile)
	}
	return nil
}
