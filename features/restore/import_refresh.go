package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/api/pool"
)

// stopSelector is the node selector with which docs/install/migration.md stops a DaemonSet.
const stopSelector = "tripod.dev/stopped"

// undoStop removes from an old object the changes that stopped its application after it was first held.
func undoStop(o, held *object) {
	before := digest(o)
	if field(o, "spec", "replicas") == int64(0) {
		copyField(o, held, "spec", "replicas")
	}
	if field(o, "spec", "suspend") == true {
		delete(section(o, "spec"), "suspend")
		copyField(o, held, "spec", "suspend")
	}
	if selector := section(o, "spec", "template", "spec", "nodeSelector"); selector[stopSelector] != nil {
		if delete(selector, stopSelector); len(selector) == 0 {
			delete(section(o, "spec", "template", "spec"), "nodeSelector")
		}
	}
	if refOf(o).Kind == kindService {
		undoAddressRelease(o, held)
	}
	if digest(o) != before { // kubectl has become the manager of those fields, so `helm upgrade` would conflict with it.
		copyField(o, held, "metadata", "managedFields")
	}
}

func undoAddressRelease(service, held *object) {
	released := isLoadBalancer(held) && !isLoadBalancer(service)
	if released || len(items(service, "status", "loadBalancer", "ingress")) == 0 {
		copyField(service, held, "status")
	}
	if !released && (field(held, "spec", "externalIPs") == nil || field(service, "spec", "externalIPs") != nil) {
		return
	}
	// The API clears most of these fields, and the node ports, when the type changes.
	for _, name := range []string{"type", "externalIPs", "externalTrafficPolicy", "healthCheckNodePort", "allocateLoadBalancerNodePorts", "loadBalancerClass", "loadBalancerSourceRanges"} {
		copyField(service, held, "spec", name)
	}
	for _, port := range items(service, "spec", "ports") {
		for _, was := range items(held, "spec", "ports") {
			if was["name"] == port["name"] && was["nodePort"] != nil {
				port["nodePort"] = was["nodePort"]
			}
		}
	}
}

// digest changes with an object's content or owners.
func digest(o *object) string {
	content := manifest(o)
	content.SetOwnerReferences(o.GetOwnerReferences())
	encoded, _ := json.Marshal(content.Object) // The value came from JSON.
	return fmt.Sprintf("%x", sha256.Sum256(encoded))
}

// copyRecord returns the content of a recordCopied.
func copyRecord(o *object) *object {
	record := &object{Object: map[string]any{"digest": digest(o)}}
	record.SetGroupVersionKind(o.GroupVersionKind())
	record.SetNamespace(o.GetNamespace())
	record.SetName(o.GetName())
	record.SetOwnerReferences(o.GetOwnerReferences())
	return record
}

// planUpdate handles an object that has changed in the old cluster since it was copied. A started application may use an
// object outside the namespace, and a PVC may already have its data, so those are not updated.
func (s *Step) planUpdate(namespace string) {
	if s.saved.GetNamespace() == namespace && s.Kind != kindClaim && startStageOf(s.saved) == notHeld {
		s.Action = Update
	} else if s.omit(noteExists); len(changedFields(s.saved, s.live)) > 0 {
		s.warn("it has changed in the old cluster since it was copied: make the same change here")
	}
}

// warnOfObsolete reports what an earlier import has held or copied, and this one does not. Such an object stays, because
// the operator may have deleted a pod, or a StatefulSet its PVCs, only to stop the application.
func (p *importPlanner) warnOfObsolete(ctx context.Context, plan *Plan, held, copied map[string]*object) error {
	steps := map[string]*Step{}
	for _, s := range plan.Steps {
		steps[idOf(s.saved)] = s
	}
	for _, id := range slices.Concat(slices.Sorted(maps.Keys(held)), slices.Sorted(maps.Keys(copied))) {
		o, s := cmp.Or(held[id], copied[id]), steps[id]
		if s != nil && s.Action != Skip || !isIncluded(p.Include, refOf(o)) || o.GroupVersionKind().Group == pool.Group {
			continue
		}
		removal := "use `controld import start --exclude`"
		if held[id] == nil {
			live, err := p.target.lookUp(ctx, o)
			if err != nil {
				return fmt.Errorf("read %s: %w", refOf(o), err)
			}
			if removal = "delete it"; live == nil {
				continue
			}
		}
		if s == nil {
			s = &Step{Ref: refOf(o), Action: Skip, Note: "the old namespace no longer has or needs it", saved: o}
			plan.Steps = append(plan.Steps, s)
		}
		s.warn("its copy from an earlier import stays: %s if you do not want it", removal)
	}
	return nil
}
