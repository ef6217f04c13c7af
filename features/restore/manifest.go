package restore

import (
	"encoding/json"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/pool"
)

// restoredPodGate is the scheduling gate that does for a pod what spec.suspend does for a Job.
const restoredPodGate = "tripod.dev/restored"

// controllerAnnotations hold a controller's state, not a user's intent.
var controllerAnnotations = []string{
	"deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation", corev1.ServiceAccountUIDKey, pool.GivenKey,
	volume.AnnBindCompleted, volume.AnnBoundByController, volume.AnnSelectedNode, volume.AnnStorageProvisioner,
	volume.AnnBetaStorageProvisioner, "volume.kubernetes.io/storage-resizer",
}

// manifest returns a copy of the object without the fields that the cluster assigns.
func manifest(o *object) *object {
	m := o.DeepCopy()
	deleteKeys(m.Object, "metadata", "status")
	m.SetName(o.GetName())
	m.SetNamespace(o.GetNamespace())
	m.SetLabels(o.GetLabels())
	m.SetAnnotations(o.GetAnnotations())
	deleteKeys(section(m, "metadata", "annotations"), controllerAnnotations...)
	spec := section(m, "spec")
	switch refOf(o).Kind {
	case kindNamespace:
		delete(m.Object, "spec")
	case kindSecret:
		if isAccountToken(o) { // The token is valid only for the UID of the old ServiceAccount.
			deleteKeys(section(m, "data"), corev1.ServiceAccountTokenKey, corev1.ServiceAccountRootCAKey, corev1.ServiceAccountNamespaceKey)
		}
	case kindService:
		if spec["clusterIP"] != corev1.ClusterIPNone {
			deleteKeys(spec, "clusterIP", "clusterIPs")
		}
		delete(spec, "healthCheckNodePort")
	case kindPod:
		deleteKeys(spec, "ephemeralContainers", "priority", "preemptionPolicy", "overhead")
		if !hasNodeNameFromUser(o) {
			delete(spec, "nodeName")
		}
	case kindStatefulSet: // The API adds these fields, which protobuf does not store.
		for _, template := range items(m, "spec", "volumeClaimTemplates") {
			deleteKeys(template, "apiVersion", "kind")
		}
	case kindJob:
		if spec["manualSelector"] != true {
			delete(spec, "selector")
			deleteKeys(section(m, "metadata", "labels"), batchv1.ControllerUidLabel, "controller-uid")
			deleteKeys(section(m, "spec", "template", "metadata", "labels"), batchv1.ControllerUidLabel, "controller-uid")
		}
	}
	for _, path := range [][]string{{"metadata", "labels"}, {"metadata", "annotations"}} {
		if len(section(m, path...)) == 0 {
			unstructured.RemoveNestedField(m.Object, path...)
		}
	}
	return m
}

func isAccountToken(o *object) bool {
	return refOf(o).Kind == kindSecret && text(o, "type") == string(corev1.SecretTypeServiceAccountToken)
}

// hasNodeNameFromUser reports whether a pod was created with spec.nodeName. A binding records no manager for the field.
func hasNodeNameFromUser(pod *object) bool {
	return slices.ContainsFunc(items(pod, "metadata", "managedFields"), func(entry map[string]any) bool {
		_, found, _ := unstructured.NestedFieldNoCopy(entry, "fieldsV1", "f:spec", "f:nodeName")
		return found
	})
}

// forCreation returns the object to create in place of a deleted one. It has no owners, because the garbage collector
// would delete an object whose owner has a new UID.
func forCreation(saved *object) *object {
	o := manifest(saved)
	switch ref := refOf(saved); {
	case ref.Kind == kindService: // Clients may know the old addresses.
		copyField(o, saved, "spec")
		copyField(o, saved, "metadata", "annotations", pool.GivenKey)
	case restoreToken(saved) != "" && volumeName(saved) != "": // That restore from a backup set has ended.
		deleteKeys(section(o, "spec"), "dataSource", "dataSourceRef")
	case ref.Kind == kindJob:
		_ = unstructured.SetNestedField(o.Object, true, "spec", "suspend") // It fails only if spec is not a map.
	case runsToCompletion(saved):
		if !slices.ContainsFunc(items(o, "spec", "schedulingGates"), func(gate map[string]any) bool { return gate["name"] == restoredPodGate }) {
			gates, _ := field(o, "spec", "schedulingGates").([]any)
			section(o, "spec")["schedulingGates"] = append(gates, map[string]any{"name": restoredPodGate})
		}
	case isCustomResource(saved): // The API server ignores the status if it is a subresource.
		copyField(o, saved, "status")
	}
	return o
}

// forUpdate returns the live object with the saved content.
func forUpdate(saved, live *object) *object {
	o := manifest(saved)
	labels, annotations := o.GetLabels(), o.GetAnnotations()
	copyField(o, live, "metadata")
	copyField(o, live, "status")
	o.SetLabels(labels)
	o.SetAnnotations(annotations)
	for _, key := range controllerAnnotations {
		copyField(o, live, "metadata", "annotations", key)
	}
	switch kind := refOf(saved).Kind; {
	case kind == kindNamespace, kind == kindClaim: // A volume cannot shrink or be exchanged.
		copyField(o, live, "spec")
	case kind == kindService:
		requestOldAddresses(o, saved, live)
	case isAccountToken(saved):
		copyField(o, live, "data")
	}
	return o
}

// copyField copies the value at a path, if there is one.
func copyField(to, from *object, path ...string) {
	if value := field(from, path...); value != nil {
		_ = unstructured.SetNestedField(to.Object, value, path...) // The parents are maps in every API object.
	}
}

// metadataPatch returns a merge patch that gives a restored object its owners and its field managers. Without the old
// managers, the next server-side apply would conflict with the restore.
func metadataPatch(saved, live *object, owners []metav1.OwnerReference) ([]byte, error) {
	metadata := map[string]any{"resourceVersion": live.GetResourceVersion()}
	if len(owners) > 0 {
		metadata["ownerReferences"] = owners
	}
	if managers := field(saved, "metadata", "managedFields"); managers != nil {
		metadata["managedFields"] = managers
	}
	return json.Marshal(map[string]any{"metadata": metadata})
}
