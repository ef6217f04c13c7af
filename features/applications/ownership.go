package applications

import (
	"context"
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/csaupgrade"
)

const (
	// legacyFieldManager is the field manager that all applications used with records of format 1.
	legacyFieldManager = "tripod-applications"
	fieldManagerPrefix = legacyFieldManager + "/"
	// maxManagerLength is the API's limit.
	maxManagerLength = 128
)

// fieldManager returns an application's own field manager. Server-side apply removes the fields that a manager no longer
// sends, so applications that shared one would remove each other's fields.
func fieldManager(application string) string {
	manager := fieldManagerPrefix + application
	if len(manager) > maxManagerLength {
		return fmt.Sprintf("%.*s-%.8x", maxManagerLength-17, manager, sha256.Sum256([]byte(application)))
	}
	return manager
}

// isManaged reports whether an application created the object, or the operator gave it to one.
func isManaged(live *unstructured.Unstructured) bool { return live.GetAnnotations()[Annotation] != "" }

// allowsSharedOwnership reports whether an application may add fields to an object of others. Several applications live in one
// namespace, and the cluster creates the default ServiceAccount before an application can.
func allowsSharedOwnership(r Ref) bool {
	return isNamespace(r) || r.Group == "" && r.Kind == "ServiceAccount" && r.Name == "default"
}

// mayTakeOver reports whether an application may overwrite the fields of an existing object, and become its owner.
// An application that no peer has gives way, because its file may have been renamed.
func (c *objectClient) mayTakeOver(application string, live *unstructured.Unstructured) bool {
	owner := live.GetAnnotations()[Annotation]
	if owner == "" || owner == application || !allowsSharedOwnership(refOf(live)) {
		return owner != ""
	}
	return !slices.ContainsFunc(c.claims[refOf(live)], func(cl objectClaim) bool { return cl.record.Name == owner && len(cl.record.Holders) > 0 })
}

// checkOwnership fails if any of the objects exists and belongs to no application.
func (c *objectClient) checkOwnership(ctx context.Context, application string, objects []*unstructured.Unstructured) error {
	var foreign []Ref
	for _, o := range objects {
		live, err := c.get(ctx, refOf(o))
		if err != nil {
			continue // This kind's API may be down until the application is applied. The apply step checks the owner again.
		}
		if live != nil && !isManaged(live) && !allowsSharedOwnership(refOf(o)) && !slices.Contains(foreign, refOf(live)) {
			foreign = append(foreign, refOf(live))
		}
	}
	if len(foreign) > 0 {
		return notOwnedError(application, foreign)
	}
	return nil
}

func notOwnedError(application string, objects []Ref) error {
	first := objects[0]
	command := "kubectl annotate " + strings.TrimSuffix(strings.ToLower(first.Kind)+"."+first.Group, ".") + " " + first.Name
	if first.Namespace != "" {
		command += " -n " + first.Namespace
	}
	names := make([]string, len(objects))
	for i, ref := range objects {
		names[i] = ref.String()
	}
	return fmt.Errorf("not overwriting objects that exist and belong to no application: %.1500s\n"+
		"to let the application change and later delete them, annotate each, as in `%s %s=%s`; "+
		"or else rename them in the application, or delete them with their data",
		strings.Join(names, ", "), command, Annotation, application)
}

// owns reports whether a live object is the one that the application applied. The annotation is not enough: it is copied
// when someone recreates the object from the output of kubectl get.
func (r *Record) owns(ref Ref, live *unstructured.Unstructured) bool {
	if live.GetAnnotations()[Annotation] != r.Name {
		return false
	}
	if uid := r.uids[ref]; uid == live.GetUID() || uid == "" && len(live.GetManagedFields()) == 0 {
		return true
	}
	// A namespace restore gives an object a new UID and its old field managers. A copy has other field managers. The UID is
	// missing if the record has format 1, or its leader stopped before it stored the UID.
	return hasManager(live, legacyFieldManager) || hasManager(live, fieldManager(r.Name))
}

// handOver makes another application the owner of an object without applying its manifest, so that its removal deletes the object.
func (c *objectClient) handOver(ctx context.Context, to *Record, live *unstructured.Unstructured) error {
	ref := c.normalizeRef(refOf(live))
	if i := slices.IndexFunc(to.Objects, func(other Ref) bool { return c.normalizeRef(other) == ref }); i >= 0 {
		ref = to.Objects[i]
	} else {
		to.Objects = append(to.Objects, ref)
	}
	to.uids[ref] = live.GetUID()
	if err := to.save(ctx, c.recordStore()); err != nil {
		return err
	}
	annotations := live.GetAnnotations()
	annotations[Annotation] = to.Name
	patch := map[string]any{"metadata": map[string]any{"resourceVersion": live.GetResourceVersion(), "annotations": annotations}}
	if _, err := c.patch(ctx, live, patch, metav1.PatchOptions{FieldManager: fieldManager(to.Name)}); err != nil {
		return fmt.Errorf("hand it over to application %s: %w", to.Name, err)
	}
	return nil
}

func hasManager(live *unstructured.Unstructured, manager string) bool {
	return slices.ContainsFunc(live.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return e.Manager == manager })
}

// transferFields prepares an object for the application's next apply, which removes the fields that it manages and no
// longer sends. The fields of the shared manager go to the application that applied last. The fields of applications
// that no longer have the object go to this one, except on a Namespace, whose labels may protect others.
func (c *objectClient) transferFields(ctx context.Context, application string, live *unstructured.Unstructured) error {
	o := live.DeepCopy()
	if owner := o.GetAnnotations()[Annotation]; owner != "" {
		if err := mergeManager(o, legacyFieldManager, fieldManager(owner)); err != nil {
			return err
		}
	}
	for _, e := range o.GetManagedFields() {
		claimed := slices.ContainsFunc(c.claims[refOf(o)], func(cl objectClaim) bool { return fieldManager(cl.record.Name) == e.Manager })
		if strings.HasPrefix(e.Manager, fieldManagerPrefix) && e.Manager != fieldManager(application) && !claimed && !isNamespace(refOf(o)) {
			if err := mergeManager(o, e.Manager, fieldManager(application)); err != nil {
				return err
			}
		}
	}
	if reflect.DeepEqual(o.GetManagedFields(), live.GetManagedFields()) {
		return nil
	}
	patch := map[string]any{"metadata": map[string]any{"resourceVersion": live.GetResourceVersion(), "managedFields": o.GetManagedFields()}}
	if _, err := c.patch(ctx, live, patch, metav1.PatchOptions{FieldManager: fieldManager(application)}); err != nil {
		return fmt.Errorf("transfer its fields to the application's field manager: %w", err)
	}
	return nil
}

// mergeManager gives the fields that one manager applied to another manager, in memory.
func mergeManager(o *unstructured.Unstructured, from, to string) error {
	entries := o.GetManagedFields()
	i := slices.IndexFunc(entries, func(e metav1.ManagedFieldsEntry) bool {
		return e.Manager == from && e.Operation == metav1.ManagedFieldsOperationApply && e.Subresource == ""
	})
	if i < 0 {
		return nil
	}
	entries[i].Operation = metav1.ManagedFieldsOperationUpdate // The library merges only entries of this operation.
	o.SetManagedFields(entries)
	return csaupgrade.UpgradeManagedFields(o, sets.New(from), to)
}
