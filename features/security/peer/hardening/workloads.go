package hardening

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
)

// workload is a pod, or an object that creates pods.
type workload struct {
	kind     string
	object   metav1.Object
	template *corev1.PodTemplateSpec
}

// workloadIndex holds the objects that create pods, by UID.
type workloadIndex map[types.UID]workload

func podWorkload(p *corev1.Pod) workload {
	return workload{"Pod", p, &corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}}
}

// topOwner returns the highest known controller of w, or w itself.
func (index workloadIndex) topOwner(w workload) workload {
	for range 2 { // the longest chains lead from a pod to its Deployment or CronJob
		ref := metav1.GetControllerOfNoCopy(w.object)
		if ref == nil || index[ref.UID].object == nil {
			break
		}
		w = index[ref.UID]
	}
	return w
}

// listWorkloads lists all built-in objects with a pod template, because many of them have no pod at the moment.
func listWorkloads(ctx context.Context, kube kubernetes.Interface) (workloadIndex, error) {
	index, all := workloadIndex{}, metav1.ListOptions{}
	deployments, err := kube.AppsV1().Deployments("").List(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("list Deployments: %w", err)
	}
	for _, o := range deployments.Items {
		index[o.UID] = workload{"Deployment", &o, &o.Spec.Template}
	}
	replicaSets, err := kube.AppsV1().ReplicaSets("").List(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("list ReplicaSets: %w", err)
	}
	for _, o := range replicaSets.Items {
		index[o.UID] = workload{"ReplicaSet", &o, &o.Spec.Template}
	}
	statefulSets, err := kube.AppsV1().StatefulSets("").List(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("list StatefulSets: %w", err)
	}
	for _, o := range statefulSets.Items {
		index[o.UID] = workload{"StatefulSet", &o, &o.Spec.Template}
	}
	daemonSets, err := kube.AppsV1().DaemonSets("").List(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("list DaemonSets: %w", err)
	}
	for _, o := range daemonSets.Items {
		index[o.UID] = workload{"DaemonSet", &o, &o.Spec.Template}
	}
	cronJobs, err := kube.BatchV1().CronJobs("").List(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("list CronJobs: %w", err)
	}
	for _, o := range cronJobs.Items {
		index[o.UID] = workload{"CronJob", &o, &o.Spec.JobTemplate.Spec.Template}
	}
	jobs, err := kube.BatchV1().Jobs("").List(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("list Jobs: %w", err)
	}
	for _, o := range jobs.Items {
		if o.Status.CompletionTime == nil {
			index[o.UID] = workload{"Job", &o, &o.Spec.Template}
		}
	}
	controllers, err := kube.CoreV1().ReplicationControllers("").List(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("list ReplicationControllers: %w", err)
	}
	for _, o := range controllers.Items {
		if o.Spec.Template != nil {
			index[o.UID] = workload{"ReplicationController", &o, o.Spec.Template}
		}
	}
	return index, nil
}
