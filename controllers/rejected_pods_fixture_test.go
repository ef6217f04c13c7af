package controllers

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	corelisters "k8s.io/client-go/listers/core/v1"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/controllers/daemonset"
	"github.com/tripod-cluster/tripod/controllers/deployment"
	"github.com/tripod-cluster/tripod/controllers/job"
	"github.com/tripod-cluster/tripod/controllers/replicaset"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/controllers/statefulset"
	"github.com/tripod-cluster/tripod/controllers/tainteviction"
)

var (
	nodeTaint    = corev1.Taint{Key: "dedicated", Effect: corev1.TaintEffectNoExecute}
	workloadMeta = metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: "web"}

	workloadKinds = map[string]struct {
		resource schema.GroupVersionResource
		empty    apiruntime.Object
	}{
		"DaemonSet":   {resource: appsv1.SchemeGroupVersion.WithResource("daemonsets"), empty: &appsv1.DaemonSet{ObjectMeta: workloadMeta}},
		"Deployment":  {resource: appsv1.SchemeGroupVersion.WithResource("deployments"), empty: &appsv1.Deployment{ObjectMeta: workloadMeta}},
		"ReplicaSet":  {resource: appsv1.SchemeGroupVersion.WithResource("replicasets"), empty: &appsv1.ReplicaSet{ObjectMeta: workloadMeta}},
		"StatefulSet": {resource: appsv1.SchemeGroupVersion.WithResource("statefulsets"), empty: &appsv1.StatefulSet{ObjectMeta: workloadMeta}},
		"Job":         {resource: batchv1.SchemeGroupVersion.WithResource("jobs"), empty: &batchv1.Job{ObjectMeta: workloadMeta}},
	}
)

// workloadCluster runs the workload controllers and the taint eviction. It stands in for the scheduler and the nodes.
type workloadCluster struct {
	*runtimetest.Cluster
	ctx     context.Context
	pods    corelisters.PodLister
	created atomic.Int64
}

func newWorkloadCluster(t *testing.T, nodeCount int, latency time.Duration) *workloadCluster {
	var nodes []apiruntime.Object
	for i := range nodeCount {
		nodes = append(nodes, &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("node", i)}, Spec: corev1.NodeSpec{Taints: []corev1.Taint{nodeTaint}},
		})
	}
	c := &workloadCluster{Cluster: runtimetest.New(t, nodes...), ctx: t.Context()}
	c.PrependReactor("delete", "pods", c.markForDeletion)
	c.PrependReactor("create", "pods", func(clienttesting.Action) (bool, apiruntime.Object, error) {
		c.created.Add(1)
		return false, nil, nil
	})
	pods := c.Informers.Core().V1().Pods()
	c.pods = pods.Lister()
	advanceLater := func(pod *corev1.Pod) { time.AfterFunc(latency, func() { c.advance(pod.DeepCopy()) }) }
	_, err := pods.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(pod any) { advanceLater(pod.(*corev1.Pod)) },
		UpdateFunc: func(_, pod any) { advanceLater(pod.(*corev1.Pod)) },
	})
	if err != nil {
		t.Fatal(err)
	}
	builders := map[string]runtime.Builder{
		"tainteviction": func(q runtime.Queue) (runtime.Controller, error) { return tainteviction.New(c.Deps(), q, 0) },
	}
	for name, build := range map[string]func(runtime.Deps, runtime.Queue) (runtime.Controller, error){
		"daemonset": daemonset.New, "deployment": deployment.New, "replicaset": replicaset.New, "statefulset": statefulset.New, "job": job.New,
	} {
		builders[name] = func(q runtime.Queue) (runtime.Controller, error) { return build(c.Deps(), q) }
	}
	c.Run(t, builders)
	return c
}

// markForDeletion leaves the removal of a pod to its node.
func (c *workloadCluster) markForDeletion(action clienttesting.Action) (bool, apiruntime.Object, error) {
	stored, err := c.Tracker().Get(action.GetResource(), action.GetNamespace(), action.(clienttesting.DeleteAction).GetName())
	if err != nil {
		return true, nil, err
	}
	pod := stored.(*corev1.Pod)
	if pod.DeletionTimestamp != nil {
		return true, nil, nil
	}
	pod.DeletionTimestamp = new(metav1.Now())
	pod.ResourceVersion += "0"
	return true, nil, c.Tracker().Update(action.GetResource(), pod, pod.Namespace)
}

// advance takes a pod's next step. It ignores errors, because they mean that the pod has changed, which causes another call.
func (c *workloadCluster) advance(pod *corev1.Pod) {
	fate := podFate(pod.Spec.Containers[0].Image)
	switch deleted := pod.DeletionTimestamp != nil; {
	case deleted && len(pod.Finalizers) == 0:
		if current, err := c.pods.Pods(pod.Namespace).Get(pod.Name); err == nil && current.UID == pod.UID {
			_ = c.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("pods"), pod.Namespace, pod.Name)
		}
		return
	case podstate.Terminal(pod):
		return
	case deleted:
		pod.Status.Phase = corev1.PodFailed
	case pod.Spec.NodeName == "":
		pod.Spec.NodeName, pod.Status.Phase = "node0", corev1.PodPending
		if affinity := pod.Spec.Affinity; affinity != nil {
			pod.Spec.NodeName = affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms[0].MatchFields[0].Values[0]
		}
	case fate == fateRejected:
		pod.Status.Phase = corev1.PodFailed
	case fate == fateRuns && pod.Status.Phase == corev1.PodPending:
		pod.Status.Phase = corev1.PodRunning
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}}
	default:
		return
	}
	_, _ = c.CoreV1().Pods(pod.Namespace).Update(c.ctx, pod, metav1.UpdateOptions{})
}

// write creates or updates the workload.
func (c *workloadCluster) write(kind string, change func(apiruntime.Object)) error {
	resource := workloadKinds[kind].resource
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		workload, err := c.Tracker().Get(resource, workloadMeta.Namespace, workloadMeta.Name)
		if apierrors.IsNotFound(err) {
			workload = workloadKinds[kind].empty.DeepCopyObject()
			change(workload)
			_, err := c.Invokes(clienttesting.NewCreateAction(resource, workloadMeta.Namespace, workload), nil)
			return err
		}
		if err != nil {
			return err
		}
		change(workload)
		_, err = c.Invokes(clienttesting.NewUpdateAction(resource, workloadMeta.Namespace, workload), nil)
		return err
	})
}

func (c *workloadCluster) allPods() []*corev1.Pod {
	pods, _ := c.pods.List(labels.Everything()) // Listing a cache cannot fail.
	return pods
}

func (c *workloadCluster) deleteOnePod() {
	if pods := c.allPods(); len(pods) > 0 {
		_ = c.CoreV1().Pods(pods[0].Namespace).Delete(c.ctx, pods[0].Name, metav1.DeleteOptions{}) // The pod may be gone already.
	}
}

// failedPods counts the failed pods that are not being deleted.
func (c *workloadCluster) failedPods() (count int) {
	for _, pod := range c.allPods() {
		if pod.Status.Phase == corev1.PodFailed && pod.DeletionTimestamp == nil {
			count++
		}
	}
	return count
}
