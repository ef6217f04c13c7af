//go:build system

package differential

import (
	"reflect"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

type object interface {
	metav1.Object
	runtime.Object
}

// kind is a type of object that the test watches and compares.
type kind struct {
	example       object
	resource      schema.GroupVersionResource
	clusterScoped bool
}

// kinds has owners before their dependents, which is the order of the cleanup.
var kinds = []kind{
	{example: &batchv1.CronJob{}, resource: batchv1.SchemeGroupVersion.WithResource("cronjobs")},
	{example: &batchv1.Job{}, resource: batchv1.SchemeGroupVersion.WithResource("jobs")},
	{example: &appsv1.Deployment{}, resource: appsv1.SchemeGroupVersion.WithResource("deployments")},
	{example: &appsv1.ReplicaSet{}, resource: appsv1.SchemeGroupVersion.WithResource("replicasets")},
	{example: &appsv1.StatefulSet{}, resource: appsv1.SchemeGroupVersion.WithResource("statefulsets")},
	{example: &appsv1.DaemonSet{}, resource: appsv1.SchemeGroupVersion.WithResource("daemonsets")},
	{example: &appsv1.ControllerRevision{}, resource: appsv1.SchemeGroupVersion.WithResource("controllerrevisions")},
	{example: &policyv1.PodDisruptionBudget{}, resource: policyv1.SchemeGroupVersion.WithResource("poddisruptionbudgets")},
	{example: &corev1.ResourceQuota{}, resource: corev1.SchemeGroupVersion.WithResource("resourcequotas")},
	{example: &corev1.Service{}, resource: corev1.SchemeGroupVersion.WithResource("services")},
	{example: &corev1.Endpoints{}, resource: corev1.SchemeGroupVersion.WithResource("endpoints")}, //nolint:staticcheck // Its controller still runs.
	{example: &discoveryv1.EndpointSlice{}, resource: discoveryv1.SchemeGroupVersion.WithResource("endpointslices")},
	{example: &corev1.Pod{}, resource: corev1.SchemeGroupVersion.WithResource("pods")},
	{example: &corev1.PersistentVolumeClaim{}, resource: corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims")},
	{example: &corev1.PersistentVolume{}, resource: corev1.SchemeGroupVersion.WithResource("persistentvolumes"), clusterScoped: true},
	{example: &corev1.Node{}, resource: corev1.SchemeGroupVersion.WithResource("nodes"), clusterScoped: true},
	{example: &corev1.ServiceAccount{}, resource: corev1.SchemeGroupVersion.WithResource("serviceaccounts")},
}

func kindIndex(o object) int {
	return slices.IndexFunc(kinds, func(k kind) bool { return reflect.TypeOf(k.example) == reflect.TypeOf(o) })
}

// kindName accepts a nil pointer.
func kindName(o object) string { return reflect.TypeOf(o).Elem().Name() }
