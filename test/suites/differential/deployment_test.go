//go:build system

package differential

import (
	"math"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func deploymentHistory(g *generator) {
	g.addNodes(2)
	addCreate(g, g.deployment())
	if g.oneIn(2) {
		addCreate(g, g.service(web))
	} else {
		addCreate(g, g.budget(web))
	}
	g.addProgress()
	g.repeat(18,
		choice{10, g.editDeployment}, choice{5, g.addProgress}, choice{5, g.addPodEvent}, choice{1, g.addNodeEvent},
		choice{1, func() { g.editService(web) }}, choice{1, func() { g.editBudget(web) }},
	)
}

func (g *generator) deployment() *appsv1.Deployment {
	return &appsv1.Deployment{Name: web, Spec: appsv1.DeploymentSpec{
		Selector: selectorOf(web), Template: g.template(web), Replicas: new(g.between(1, 5)),
		Strategy: g.deploymentStrategy(), MinReadySeconds: g.minReadySeconds(), RevisionHistoryLimit: g.historyLimit(),
		ProgressDeadlineSeconds: new(oneOf[int32](g, day, day, day, math.MaxInt32)), Paused: g.oneIn(20),
	}}
}

func (g *generator) deploymentStrategy() appsv1.DeploymentStrategy {
	if g.oneIn(4) {
		return appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
	}
	zero := new(intstr.FromInt32(0))
	return appsv1.DeploymentStrategy{Type: appsv1.RollingUpdateDeploymentStrategyType, RollingUpdate: oneOf(g, nil,
		&appsv1.RollingUpdateDeployment{MaxSurge: g.amount(), MaxUnavailable: zero},
		&appsv1.RollingUpdateDeployment{MaxSurge: zero, MaxUnavailable: g.amount()},
		&appsv1.RollingUpdateDeployment{MaxSurge: g.amount(), MaxUnavailable: g.amount()},
	)}
}

func (g *generator) editDeployment() {
	type T = *appsv1.Deployment
	g.repeat(1,
		choice{8, func() { addSet[T](g, web, "template", g.template(web)) }},
		choice{5, func() { addSet[T](g, web, "replicas", g.between(0, 6)) }},
		choice{2, func() { addSet[T](g, web, "strategy", g.deploymentStrategy()) }},
		choice{1, func() { addSet[T](g, web, "paused", true) }},
		choice{2, func() { addSet(g, web, "paused", false, func(_ *run, d T) bool { return d.Spec.Paused }) }},
		choice{1, func() { addSet[T](g, web, "minReadySeconds", g.minReadySeconds()) }},
		choice{1, func() { addSet[T](g, web, "revisionHistoryLimit", g.historyLimit()) }},
		choice{2, g.addProgressDeadline},
		choice{1, g.addRelease},
		choice{1, func() {
			addDelete[T](g, web)
			g.addProgress()
			addCreate(g, g.deployment())
		}},
	)
}

// addProgressDeadline lets the deadline pass by lowering it to a second, which is shorter than a round.
func (g *generator) addProgressDeadline() {
	g.add("the progress deadline passes", func(r *run) {
		for _, d := range find(r, func(d *appsv1.Deployment) bool {
			return d.DeletionTimestamp == nil && d.Spec.MinReadySeconds == 0 && *d.Spec.ProgressDeadlineSeconds == day
		}) {
			setField(r, d, "progressDeadlineSeconds", 1)
			setField(r, d, "progressDeadlineSeconds", day)
		}
	})
}

// addRelease takes a pod away from its ReplicaSet.
func (g *generator) addRelease() {
	g.addPodAction("relabel a pod", func(pod *corev1.Pod) bool { return isRunning(pod) && ownerKind(pod) == "ReplicaSet" }, func(r *run, pod twin[*corev1.Pod]) {
		patch(r, pod, types.MergePatchType, `{"metadata":{"labels":{"pod-template-hash":null}}}`)
	})
}
