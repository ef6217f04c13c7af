package applications

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
)

const retentionPolicy = "persistentVolumeClaimRetentionPolicy"

func isStatefulSet(r Ref) bool { return r.Group == "apps" && r.Kind == "StatefulSet" }

// deletesClaims reports whether a StatefulSet has the policy Delete for an event: whenScaled or whenDeleted.
func deletesClaims(set *unstructured.Unstructured, event string) bool {
	policy, _, _ := unstructured.NestedString(set.Object, "spec", retentionPolicy, event)
	return policy == "Delete"
}

// releaseClaims prepares the deletion of an object, which the garbage collector extends to everything that it owns. It
// makes a StatefulSet retain its PVCs. It returns the name of a PVC that the object still owns, or "".
func (c *objectClient) releaseClaims(ctx context.Context, application string, live *unstructured.Unstructured) (string, error) {
	ref := refOf(live)
	if !isStatefulSet(ref) && scheme.Scheme.IsGroupRegistered(ref.Group) || ref.Kind == "APIService" {
		return "", nil
	}
	if isStatefulSet(ref) && deletesClaims(live, "whenDeleted") {
		patch := map[string]any{"metadata": map[string]any{"uid": live.GetUID()}, "spec": map[string]any{retentionPolicy: map[string]any{"whenDeleted": "Retain"}}}
		if _, err := c.patch(ctx, live, patch, metav1.PatchOptions{FieldManager: fieldManager(application)}); err != nil {
			return "", fmt.Errorf("make it retain its PVCs: %w", err)
		}
	}
	claims, err := c.Kube.CoreV1().PersistentVolumeClaims(live.GetNamespace()).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", fmt.Errorf("list the PVCs that it may own: %w", err)
	}
	visited := map[types.UID]bool{}
	for _, claim := range claims.Items {
		owners := claim.OwnerReferences
		if i := slices.IndexFunc(owners, func(o metav1.OwnerReference) bool { return o.UID == live.GetUID() }); i >= 0 && isStatefulSet(ref) && !isFromTemplate(live, claim.Name) {
			// The StatefulSet controller releases only the PVCs of its templates.
			claim.OwnerReferences = slices.Delete(owners, i, i+1)
			if _, err := c.Kube.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, &claim, metav1.UpdateOptions{}); err != nil {
				return "", fmt.Errorf("remove it from the ownerReferences of PVC %s: %w", claim.Name, err)
			}
			continue
		}
		if live.GetNamespace() == "" { // A cluster-scoped object may own the PVC's namespace.
			owners = append(owners, metav1.OwnerReference{Kind: "Namespace", Name: claim.Namespace, UID: types.UID(claim.Namespace)})
		}
		if owned, err := c.leadsToOwner(ctx, claim.Namespace, owners, live, visited); err != nil || owned {
			return claim.Namespace + "/" + claim.Name, err
		}
	}
	return "", nil
}

// isFromTemplate reports whether a PVC is named after one of a StatefulSet's volumeClaimTemplates.
func isFromTemplate(set *unstructured.Unstructured, claim string) bool {
	templates, _, _ := unstructured.NestedSlice(set.Object, "spec", "volumeClaimTemplates")
	return slices.ContainsFunc(templates, func(item any) bool {
		template, _ := item.(map[string]any)
		name, _, _ := unstructured.NestedString(template, "metadata", "name")
		ordinal, ok := strings.CutPrefix(claim, name+"-"+set.GetName()+"-")
		_, err := strconv.ParseUint(ordinal, 10, 31)
		return ok && err == nil
	})
}

// leadsToOwner follows owner references upwards. It stops at a pod, whose PVCs are ephemeral.
func (c *objectClient) leadsToOwner(ctx context.Context, namespace string, owners []metav1.OwnerReference, wanted *unstructured.Unstructured, visited map[types.UID]bool) (bool, error) {
	for _, owner := range owners {
		if owner.UID == wanted.GetUID() {
			return true, nil
		}
		if visited[owner.UID] || owner.Kind == "Pod" || isStatefulSet(refOf(wanted)) { // A StatefulSet owns its PVCs directly.
			continue
		}
		visited[owner.UID] = true
		ref := Ref{Group: schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).Group, Kind: owner.Kind, Namespace: namespace, Name: owner.Name}
		live, err := c.get(ctx, ref)
		if err != nil {
			return false, fmt.Errorf("read %s, which owns a PVC: %w", ref, err)
		}
		if live != nil {
			if found, err := c.leadsToOwner(ctx, namespace, live.GetOwnerReferences(), wanted, visited); err != nil || found {
				return found, err
			}
		}
	}
	return false, nil
}

// checkScaleDown fails if a manifest would remove replicas of a StatefulSet together with their PVCs. It allows that only
// in an upgrade that lowers a number which the application itself had set.
func (r *reconciler) checkScaleDown(ctx context.Context, op *operation, objects []*unstructured.Unstructured) error {
	for _, o := range objects {
		ref, target, limit := refOf(o), refOf(o), "replicas"
		if ref.Group == "autoscaling" && ref.Kind == "HorizontalPodAutoscaler" {
			scaled, _, _ := unstructured.NestedStringMap(o.Object, "spec", "scaleTargetRef")
			target, limit = Ref{Group: "apps", Kind: scaled["kind"], Namespace: ref.Namespace, Name: scaled["name"]}, "maxReplicas"
		}
		if !isStatefulSet(target) {
			continue
		}
		set, err := r.get(ctx, target)
		if err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
		if set == nil || !deletesClaims(set, "whenScaled") && !slices.ContainsFunc(objects, func(other *unstructured.Unstructured) bool {
			return refOf(other) == target && deletesClaims(other, "whenScaled")
		}) {
			continue
		}
		live, err := r.get(ctx, ref)
		if err != nil {
			return fmt.Errorf("%s: %w", ref, err)
		}
		managers := managersOfSpecField(live, limit)
		isOwn := slices.Contains(managers, fieldManager(r.record.Name)) || slices.Contains(managers, legacyFieldManager)
		current, _, _ := unstructured.NestedInt64(set.Object, "spec", "replicas")
		wanted, isStated, _ := unstructured.NestedInt64(o.Object, "spec", limit)
		switch {
		case isStated && isOwn && op.Type == opUpgrade:
			continue
		case !isStated && isOwn && len(managers) == 1: // Server-side apply resets the field to its default.
			wanted = 1
		case !isStated:
			wanted = current
		}
		if wanted < current || ref == target && op.Type != opUpgrade && current > 0 && firstOrdinal(o) != firstOrdinal(set) {
			return fmt.Errorf("applying %s would remove some of the %d replicas of %s and delete their PVCs: scale it down yourself first, or keep its replicas in the manifests", ref, current, target)
		}
	}
	return nil
}

func firstOrdinal(set *unstructured.Unstructured) int64 {
	start, _, _ := unstructured.NestedInt64(set.Object, "spec", "ordinals", "start")
	return start
}

// managersOfSpecField returns the field managers of a field directly below spec. live may be nil.
func managersOfSpecField(live *unstructured.Unstructured, name string) (managers []string) {
	if live == nil {
		return nil
	}
	for _, entry := range live.GetManagedFields() {
		var fields map[string]map[string]json.RawMessage
		if text, err := json.Marshal(entry.FieldsV1); err == nil && json.Unmarshal(text, &fields) == nil && fields["f:spec"]["f:"+name] != nil {
			managers = append(managers, entry.Manager)
		}
	}
	return managers
}
