package controllers

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// podFate is what happens to the pods of a template. It is also the name of their image.
type podFate string

const (
	fateRuns     podFate = "runs"
	fateRejected podFate = "rejected" // The node's admission fails the pod.
	fateEvicted  podFate = "evicted"  // The pod tolerates its node's taint for zero seconds.
)

// workloadStep is one version of a workload's spec, and how long it stays.
type workloadStep struct {
	Fate      podFate
	Replicas  int32
	DeletePod bool // A user deletes one pod right after the change.
	Duration  time.Duration
}

// workloadHistory is a workload with its update strategy and its changes.
type workloadHistory struct {
	Kind                     string
	Rolling                  bool
	MaxSurge, MaxUnavailable int
	Parallel                 bool // for a StatefulSet
	Indexed, LimitPerIndex   bool // for a Job
	IgnoreDisruptions        bool // for a Job
	Nodes                    int
	NodeLatency              time.Duration
	Steps                    []workloadStep
}

const (
	maxReplicas = 3
	// maxAttempts is how often a delay that doubles from one second can end in five minutes, plus the undelayed attempts.
	maxAttempts = 12
	// maxPodsPerStep allows each replica and a surge of the same size to use up their attempts.
	maxPodsPerStep = 2 * maxReplicas * maxAttempts
)

func drawWorkloadHistory(t *rapid.T) workloadHistory {
	step := rapid.Custom(func(t *rapid.T) workloadStep {
		return workloadStep{
			Fate:      rapid.SampledFrom([]podFate{fateRuns, fateRejected, fateEvicted}).Draw(t, "fate"),
			Replicas:  rapid.Int32Range(1, maxReplicas).Draw(t, "replicas"),
			DeletePod: rapid.Bool().Draw(t, "deletePod"),
			Duration:  rapid.SampledFrom([]time.Duration{5 * time.Minute, time.Minute, 2 * time.Second}).Draw(t, "duration"),
		}
	})
	h := workloadHistory{
		Rolling:           rapid.IntRange(0, 3).Draw(t, "strategy") < 3,
		MaxSurge:          rapid.SampledFrom([]int{1, 0, maxReplicas}).Draw(t, "maxSurge"),
		Parallel:          rapid.Bool().Draw(t, "parallel"),
		Indexed:           rapid.Bool().Draw(t, "indexed"),
		LimitPerIndex:     rapid.Bool().Draw(t, "limitPerIndex"),
		IgnoreDisruptions: rapid.Bool().Draw(t, "ignoreDisruptions"),
		Nodes:             rapid.IntRange(1, maxReplicas).Draw(t, "nodes"),
		NodeLatency:       rapid.SampledFrom([]time.Duration{20 * time.Millisecond, 300 * time.Millisecond, 3 * time.Second}).Draw(t, "latency"),
		Steps:             rapid.SliceOfN(step, 2, 4).Draw(t, "steps"),
	}
	if h.MaxSurge == 0 {
		h.MaxUnavailable = rapid.IntRange(1, maxReplicas).Draw(t, "maxUnavailable")
	}
	return h
}

func (h workloadHistory) template(fate podFate) corev1.PodTemplateSpec {
	toleration := corev1.Toleration{Key: nodeTaint.Key, Operator: corev1.TolerationOpExists, Effect: nodeTaint.Effect}
	if fate == fateEvicted {
		toleration.TolerationSeconds = new(int64(0))
	}
	return corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": "web"}},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: string(fate)}}, Tolerations: []corev1.Toleration{toleration}},
	}
}

// apply sets the spec of a step in a workload.
func (h workloadHistory) apply(workload apiruntime.Object, step workloadStep) {
	template := h.template(step.Fate)
	selector := &metav1.LabelSelector{MatchLabels: template.Labels}
	surge, unavailable := new(intstr.FromInt(h.MaxSurge)), new(intstr.FromInt(h.MaxUnavailable))
	switch w := workload.(type) {
	case *appsv1.ReplicaSet:
		w.Spec = appsv1.ReplicaSetSpec{Selector: selector, Template: template, Replicas: &step.Replicas}
	case *appsv1.DaemonSet:
		w.Spec = appsv1.DaemonSetSpec{Selector: selector, Template: template}
		w.Spec.UpdateStrategy.Type = appsv1.OnDeleteDaemonSetStrategyType
		if h.Rolling {
			w.Spec.UpdateStrategy.Type = appsv1.RollingUpdateDaemonSetStrategyType
			w.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateDaemonSet{MaxSurge: surge, MaxUnavailable: unavailable}
		}
	case *appsv1.Deployment:
		w.Spec = appsv1.DeploymentSpec{Selector: selector, Template: template, Replicas: &step.Replicas}
		w.Spec.Strategy.Type = appsv1.RecreateDeploymentStrategyType
		if h.Rolling {
			w.Spec.Strategy.Type = appsv1.RollingUpdateDeploymentStrategyType
			w.Spec.Strategy.RollingUpdate = &appsv1.RollingUpdateDeployment{MaxSurge: surge, MaxUnavailable: unavailable}
		}
	case *appsv1.StatefulSet:
		w.Spec = appsv1.StatefulSetSpec{Selector: selector, Template: template, Replicas: &step.Replicas}
		w.Spec.UpdateStrategy.Type = appsv1.OnDeleteStatefulSetStrategyType
		if h.Rolling {
			w.Spec.UpdateStrategy.Type = appsv1.RollingUpdateStatefulSetStrategyType
			w.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{MaxUnavailable: unavailable}
		}
		if h.Parallel {
			w.Spec.PodManagementPolicy = appsv1.ParallelPodManagement
		}
	case *batchv1.Job:
		w.Spec = h.jobSpec(selector, step.Replicas)
	}
}

// jobSpec always has the first template, because a Job's template cannot change.
func (h workloadHistory) jobSpec(selector *metav1.LabelSelector, parallelism int32) batchv1.JobSpec {
	unlimited := new(int32(1 << 30))
	spec := batchv1.JobSpec{
		Selector: selector, Template: h.template(h.Steps[0].Fate),
		Parallelism: &parallelism, Completions: new(int32(maxReplicas)), BackoffLimit: unlimited,
	}
	if h.Indexed {
		spec.CompletionMode = new(batchv1.IndexedCompletion)
	}
	if h.Indexed && h.LimitPerIndex {
		spec.BackoffLimitPerIndex = unlimited
	}
	if h.IgnoreDisruptions {
		spec.PodFailurePolicy = &batchv1.PodFailurePolicy{Rules: []batchv1.PodFailurePolicyRule{{
			Action:          batchv1.PodFailurePolicyActionIgnore,
			OnPodConditions: []batchv1.PodFailurePolicyOnPodConditionsPattern{{Type: corev1.DisruptionTarget}},
		}}}
	}
	return spec
}

// run plays the history, and returns the first violation.
func (h workloadHistory) run(t *testing.T) error {
	cluster := newWorkloadCluster(t, h.Nodes, h.NodeLatency)
	for i, step := range h.Steps {
		before := cluster.created.Load()
		if err := cluster.write(h.Kind, func(workload apiruntime.Object) { h.apply(workload, step) }); err != nil {
			return err
		}
		if step.DeletePod {
			cluster.deleteOnePod()
		}
		for end := time.Now().Add(step.Duration); time.Now().Before(end); {
			<-time.After(time.Second)
			if created := cluster.created.Load() - before; created > maxPodsPerStep {
				return fmt.Errorf("step %d: got %d new pods, want at most %d", i, created, maxPodsPerStep)
			}
		}
		synctest.Wait()
		if failed := cluster.failedPods(); h.Kind == "DaemonSet" && failed > h.Nodes {
			return fmt.Errorf("step %d: got %d failed pods on %d nodes, want at most one per node", i, failed, h.Nodes)
		}
	}
	if cluster.created.Load() == 0 && h.Kind != "DaemonSet" { // A DaemonSet skips the nodes that would evict its pods.
		return fmt.Errorf("the %s has created no pod", h.Kind)
	}
	return nil
}

// The controllers run on a virtual clock, because their delays grow to minutes.
func TestProperty_RejectedPodsAreReplacedWithBackoff(t *testing.T) {
	property.Check(t, 10, func(rt *rapid.T) {
		history := drawWorkloadHistory(rt)
		for _, kind := range slices.Sorted(maps.Keys(workloadKinds)) {
			history.Kind = kind
			var err error
			synctest.Test(t, func(t *testing.T) { err = history.run(t) })
			if err != nil {
				rt.Fatalf("%v in %+v", err, history)
			}
		}
	})
}
