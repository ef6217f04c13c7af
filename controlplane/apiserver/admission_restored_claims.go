package apiserver

import (
	"context"
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/warning"
	"k8s.io/component-helpers/storage/volume"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// This file lets the original manifest of a PVC be applied after the PVC was restored from a backup set.
//
// A restored PVC has another volume and another data source than its manifest may name. These fields are immutable, so the
// API would refuse the manifest, and a tool that then replaces the PVC would delete the restored data.

// restoredClaimMutator is a mutating admission plugin.
type restoredClaimMutator struct{}

// Handles implements admission.Interface.
func (restoredClaimMutator) Handles(operation admission.Operation) bool {
	return operation == admission.Update
}

// Admit implements admission.MutationInterface. It keeps the fields that the restore has replaced, and warns the client.
func (restoredClaimMutator) Admit(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	claim, isClaim := a.GetObject().(*core.PersistentVolumeClaim)
	old, hasOld := a.GetOldObject().(*core.PersistentVolumeClaim)
	if !isClaim || !hasOld || a.GetSubresource() != "" || !isRestoredClaim(old) {
		return nil
	}
	var kept []string
	keepStored(&kept, "dataSource", &claim.Spec.DataSource, old.Spec.DataSource.DeepCopy())
	keepStored(&kept, "dataSourceRef", &claim.Spec.DataSourceRef, old.Spec.DataSourceRef.DeepCopy())
	keepStored(&kept, "selector", &claim.Spec.Selector, old.Spec.Selector.DeepCopy())
	if ptr.Equal(claim.Spec.StorageClassName, new("")) && old.Spec.StorageClassName != nil { // The old volume had no class.
		keepStored(&kept, "storageClassName", &claim.Spec.StorageClassName, new(*old.Spec.StorageClassName))
	}
	if old.Spec.VolumeName != "" || !isBinding(a, claim) {
		keepStored(&kept, "volumeName", &claim.Spec.VolumeName, old.Spec.VolumeName)
	}
	if claim.Spec.VolumeName == "" { // A manifest that was exported from a bound PVC would make this one Lost.
		delete(claim.Annotations, volume.AnnBindCompleted)
	}
	if len(kept) > 0 {
		warning.AddWarning(ctx, "", fmt.Sprintf("PVC %s was restored from a backup set, and keeps its %s", old.Name, strings.Join(kept, ", ")))
	}
	return nil
}

func isRestoredClaim(claim *core.PersistentVolumeClaim) bool {
	ref := claim.Spec.DataSourceRef
	return ref != nil && ptr.Deref(ref.APIGroup, "") == sitebackup.SourceGroup && ref.Kind == sitebackup.SourceKind
}

// isBinding reports whether a request binds a PVC to the volume that was restored for it.
func isBinding(a admission.Attributes, claim *core.PersistentVolumeClaim) bool {
	binder, _ := controllerauth.User("persistentvolume")
	return a.GetUserInfo().GetName() == binder || claim.Spec.VolumeName == restoreclaim.VolumeName(&claim.ObjectMeta)
}

// keepStored sets a field to its old value, and notes its name if that changes it.
func keepStored[T any](kept *[]string, name string, field *T, old T) {
	if !equality.Semantic.DeepEqual(*field, old) {
		*field, *kept = old, append(*kept, "spec."+name)
	}
}
