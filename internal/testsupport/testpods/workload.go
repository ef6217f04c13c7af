// Package testpods generates realistic Deployments, ReplicaSets and running pods for tests and benchmarks, in the form
// in which the API server stores them. The same arguments always give the same objects.
//
// Workloads differ in their names, images, environment, resources and number of containers. The pods of a workload
// differ as real replicas do: in name, UID, node, addresses, token volume, container IDs, timestamps and managed fields.
// They share their other maps and slices, so copy a pod deeply before you modify it, and decode the result of Encode
// if you measure memory.
package testpods

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// WorkloadsPerNamespace is the number of consecutive workloads that share a namespace. Together they have 1000 pods.
const WorkloadsPerNamespace = 67

// replicaCounts are the sizes of a namespace's workloads. Most workloads are small, and most pods are in large ones.
var replicaCounts = slices.Concat(slices.Repeat([]int{3}, 17), slices.Repeat([]int{10}, 18), slices.Repeat([]int{1}, 19),
	slices.Repeat([]int{30}, 10), []int{100, 100, 250})

const revisionAnnotation = "deployment.kubernetes.io/revision"

// Workload is a Deployment with one ReplicaSet. Its methods are safe for concurrent use.
type Workload struct {
	Index           int
	Namespace, Name string
	Replicas        int

	created                      time.Time
	hash                         string
	deploymentUID, replicaSetUID types.UID
	template                     corev1.PodTemplateSpec
	podLabels                    map[string]string
	podFields                    []byte
}

// NewWorkload returns workload number index, counted from 0.
func NewWorkload(index int) *Workload {
	r := rand.New(rand.NewPCG(uint64(index), 0))
	component := []string{"api", "frontend", "worker", "cache", "gateway", "indexer"}[r.IntN(6)]
	w := &Workload{
		Index: index, Namespace: fmt.Sprintf("team-%04d", index/WorkloadsPerNamespace), Name: fmt.Sprintf("%s-%d", component, index),
		Replicas: replicaCounts[index*29%WorkloadsPerNamespace], // The stride mixes the sizes.
		created:  time.Unix(1_750_000_000+r.Int64N(30*24*3600), 0),
		hash:     randomString(r, nameAlphabet, 10), deploymentUID: randomUID(r), replicaSetUID: randomUID(r),
	}
	version := fmt.Sprintf("%d.%d.%d", 1+r.IntN(4), r.IntN(30), r.IntN(10))
	w.template = corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels:      map[string]string{"app.kubernetes.io/name": w.Name, "app.kubernetes.io/component": component, "app.kubernetes.io/version": version},
			Annotations: map[string]string{"checksum/config": randomString(r, hexAlphabet, 64)},
		},
		Spec: corev1.PodSpec{
			Containers:    []corev1.Container{newContainer(r, component, "registry.example/"+w.Namespace+"/"+w.Name+":"+version, 8080)},
			RestartPolicy: corev1.RestartPolicyAlways, DNSPolicy: corev1.DNSClusterFirst, SchedulerName: corev1.DefaultSchedulerName,
			TerminationGracePeriodSeconds: new(int64(30)), SecurityContext: &corev1.PodSecurityContext{},
		},
	}
	if index%5 == 4 {
		w.template.Spec.Containers = append(w.template.Spec.Containers, newContainer(r, "exporter", "registry.example/platform/exporter:2.8.1", 9100))
	}
	w.podLabels = w.withHash(w.template.Labels)
	w.podFields = fieldsOf(&corev1.Pod{ObjectMeta: w.podMeta(), Spec: w.template.Spec}, "metadata", "spec")
	return w
}

func newContainer(r *rand.Rand, name, image string, port int32) corev1.Container {
	probe := &corev1.Probe{
		ProbeHandler:   corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(port), Scheme: corev1.URISchemeHTTP}},
		TimeoutSeconds: 1, PeriodSeconds: 10, SuccessThreshold: 1, FailureThreshold: 3,
	}
	c := corev1.Container{
		Name: name, Image: image, Args: []string{fmt.Sprintf("--listen=:%d", port), "--log-level=info"},
		Ports: []corev1.ContainerPort{{Name: name, ContainerPort: port, Protocol: corev1.ProtocolTCP}},
		Env:   []corev1.EnvVar{{Name: "POD_NAME", ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: "metadata.name"}}}},
		Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{
			corev1.ResourceCPU:    resource.MustParse(fmt.Sprintf("%dm", 25<<r.IntN(4))),
			corev1.ResourceMemory: resource.MustParse(fmt.Sprintf("%dMi", 64<<r.IntN(4))),
		}},
		LivenessProbe: probe, ReadinessProbe: probe, ImagePullPolicy: corev1.PullIfNotPresent,
		TerminationMessagePath: corev1.TerminationMessagePathDefault, TerminationMessagePolicy: corev1.TerminationMessageReadFile,
	}
	for _, variable := range []string{"TENANT", "DATABASE", "QUEUE", "BUCKET", "RELEASE"}[:1+r.IntN(5)] {
		c.Env = append(c.Env, corev1.EnvVar{Name: variable, Value: randomString(r, nameAlphabet, 8+r.IntN(16))})
	}
	return c
}

// Selector returns the labels that select the workload's pods.
func (w *Workload) Selector() map[string]string {
	return map[string]string{"app.kubernetes.io/name": w.Name}
}

// Template returns a copy of the Deployment's pod template.
func (w *Workload) Template() corev1.PodTemplateSpec { return *w.template.DeepCopy() }

func (w *Workload) withHash(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	labels[appsv1.DefaultDeploymentUniqueLabelKey] = w.hash
	return labels
}

func (w *Workload) replicaSetName() string { return w.Name + "-" + w.hash }

func ownedBy(kind, name string, uid types.UID) []metav1.OwnerReference {
	return []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: kind, Name: name, UID: uid, Controller: new(true), BlockOwnerDeletion: new(true)}}
}

// Deployment returns the Deployment after a complete rollout.
func (w *Workload) Deployment() *appsv1.Deployment {
	n, at, quarter := int32(w.Replicas), metav1.NewTime(w.created), intstr.FromString("25%")
	condition := func(kind appsv1.DeploymentConditionType, reason, message string) appsv1.DeploymentCondition {
		return appsv1.DeploymentCondition{Type: kind, Status: corev1.ConditionTrue, Reason: reason, Message: message, LastUpdateTime: at, LastTransitionTime: at}
	}
	d := &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Namespace: w.Namespace, Name: w.Name, UID: w.deploymentUID, Generation: 1, CreationTimestamp: at,
			Labels: w.template.Labels, Annotations: map[string]string{revisionAnnotation: "1"}},
		Spec: appsv1.DeploymentSpec{
			Replicas: &n, Selector: &metav1.LabelSelector{MatchLabels: w.Selector()}, Template: w.template,
			Strategy:             appsv1.DeploymentStrategy{Type: appsv1.RollingUpdateDeploymentStrategyType, RollingUpdate: &appsv1.RollingUpdateDeployment{MaxUnavailable: &quarter, MaxSurge: &quarter}},
			RevisionHistoryLimit: new(int32(10)), ProgressDeadlineSeconds: new(int32(600)),
		},
		Status: appsv1.DeploymentStatus{
			ObservedGeneration: 1, Replicas: n, UpdatedReplicas: n, ReadyReplicas: n, AvailableReplicas: n, TerminatingReplicas: new(int32(0)),
			Conditions: []appsv1.DeploymentCondition{
				condition(appsv1.DeploymentAvailable, "MinimumReplicasAvailable", "Deployment has minimum availability."),
				condition(appsv1.DeploymentProgressing, "NewReplicaSetAvailable", fmt.Sprintf("ReplicaSet %q has successfully progressed.", w.replicaSetName())),
			},
		},
	}
	d.ManagedFields = []metav1.ManagedFieldsEntry{
		managedBy("helm", "apps/v1", "", at, fieldsOf(d, "metadata", "spec")),
		managedBy("controld", "apps/v1", "status", at, fieldsOf(&appsv1.Deployment{Status: d.Status}, "status")),
	}
	return d
}

// ReplicaSet returns the ReplicaSet with all its pods available.
func (w *Workload) ReplicaSet() *appsv1.ReplicaSet {
	n, at := int32(w.Replicas), metav1.NewTime(w.created)
	s := &appsv1.ReplicaSet{
		ObjectMeta: metav1.ObjectMeta{Namespace: w.Namespace, Name: w.replicaSetName(), UID: w.replicaSetUID, Generation: 1, CreationTimestamp: at,
			Labels: w.podLabels, OwnerReferences: ownedBy("Deployment", w.Name, w.deploymentUID),
			Annotations: map[string]string{
				revisionAnnotation:                          "1",
				"deployment.kubernetes.io/desired-replicas": strconv.Itoa(w.Replicas),
				"deployment.kubernetes.io/max-replicas":     strconv.Itoa(w.Replicas + (w.Replicas+3)/4),
			}},
		Spec:   appsv1.ReplicaSetSpec{Replicas: &n, Selector: &metav1.LabelSelector{MatchLabels: w.withHash(w.Selector())}, Template: w.template},
		Status: appsv1.ReplicaSetStatus{ObservedGeneration: 1, Replicas: n, FullyLabeledReplicas: n, ReadyReplicas: n, AvailableReplicas: n, TerminatingReplicas: new(int32(0))},
	}
	s.Spec.Template.Labels = w.podLabels
	s.ManagedFields = []metav1.ManagedFieldsEntry{
		managedBy("controld", "apps/v1", "", at, fieldsOf(s, "metadata", "spec")),
		managedBy("controld", "apps/v1", "status", at, fieldsOf(&appsv1.ReplicaSet{Status: s.Status}, "status")),
	}
	return s
}
