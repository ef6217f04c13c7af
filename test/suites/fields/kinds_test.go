package fields

import (
	"path"
	"reflect"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	nodev1 "k8s.io/api/node/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	resourcev1 "k8s.io/api/resource/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
	storagemigrationv1 "k8s.io/api/storagemigration/v1"
)

// otherKinds has the kinds besides Pod that Tripod's scheduler, controllers or nodes act on. A kind with a spec is
// represented by it.
var otherKinds = []reflect.Type{
	reflect.TypeFor[corev1.ServiceSpec](),
	reflect.TypeFor[corev1.PersistentVolumeSpec](),
	reflect.TypeFor[corev1.PersistentVolumeClaimSpec](),
	reflect.TypeFor[corev1.ReplicationControllerSpec](),
	reflect.TypeFor[corev1.NodeSpec](),
	reflect.TypeFor[corev1.NamespaceSpec](),
	reflect.TypeFor[corev1.ResourceQuotaSpec](),
	reflect.TypeFor[corev1.Endpoints](), //nolint:staticcheck // A controller maintains the deprecated Endpoints.
	reflect.TypeFor[appsv1.DeploymentSpec](),
	reflect.TypeFor[appsv1.ReplicaSetSpec](),
	reflect.TypeFor[appsv1.StatefulSetSpec](),
	reflect.TypeFor[appsv1.DaemonSetSpec](),
	reflect.TypeFor[autoscalingv2.HorizontalPodAutoscalerSpec](),
	reflect.TypeFor[batchv1.JobSpec](),
	reflect.TypeFor[batchv1.CronJobSpec](),
	reflect.TypeFor[certificatesv1.CertificateSigningRequestSpec](),
	reflect.TypeFor[certificatesv1.ClusterTrustBundleSpec](),
	reflect.TypeFor[discoveryv1.EndpointSlice](),
	reflect.TypeFor[networkingv1.NetworkPolicySpec](),
	reflect.TypeFor[networkingv1.ServiceCIDRSpec](),
	reflect.TypeFor[nodev1.RuntimeClass](),
	reflect.TypeFor[policyv1.PodDisruptionBudgetSpec](),
	reflect.TypeFor[rbacv1.AggregationRule](),
	reflect.TypeFor[resourcev1.DeviceClassSpec](),
	reflect.TypeFor[resourcev1.DeviceTaintRuleSpec](),
	reflect.TypeFor[resourcev1.ResourceClaimSpec](),
	reflect.TypeFor[resourcev1.ResourceClaimTemplateSpec](),
	reflect.TypeFor[resourcev1.ResourceSliceSpec](),
	reflect.TypeFor[schedulingv1.PriorityClass](),
	reflect.TypeFor[storagev1.CSIDriverSpec](),
	reflect.TypeFor[storagev1.CSINodeSpec](),
	reflect.TypeFor[storagev1.CSIStorageCapacity](),
	reflect.TypeFor[storagev1.StorageClass](),
	reflect.TypeFor[storagev1.VolumeAttachmentSpec](),
	reflect.TypeFor[storagev1.VolumeAttributesClass](),
	reflect.TypeFor[storagemigrationv1.StorageVersionMigrationSpec](),
}

// sectionName returns the name of an API type in fields.txt, such as PodSpec or apps.DeploymentSpec.
func sectionName(typ reflect.Type) string {
	group := path.Base(path.Dir(typ.PkgPath()))
	if group == "core" {
		return typ.Name()
	}
	return group + "." + typ.Name()
}
