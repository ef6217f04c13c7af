//go:build system

package differential

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
)

const (
	quotaName      = "quota"
	pokeAnnotation = "example.com/poke"
)

// quotaHistory has one ReplicaSet, because several controllers would race for the room in the quota.
func quotaHistory(g *generator) {
	type T = *corev1.ResourceQuota
	g.addNodes(1)
	quota := &corev1.ResourceQuota{Name: quotaName}
	switch g.IntN(8) {
	case 0:
		quota.Spec.Scopes = []corev1.ResourceQuotaScope{corev1.ResourceQuotaScopeNotBestEffort}
	case 1:
		quota.Spec.Scopes = []corev1.ResourceQuotaScope{oneOf(g, corev1.ResourceQuotaScopeTerminating, corev1.ResourceQuotaScopeNotTerminating)}
	case 2:
		quota.Spec.ScopeSelector = &corev1.ScopeSelector{MatchExpressions: []corev1.ScopedResourceSelectorRequirement{{
			ScopeName: corev1.ResourceQuotaScopePriorityClass, Operator: oneOf(g, corev1.ScopeSelectorOpIn, corev1.ScopeSelectorOpNotIn), Values: []string{"low"},
		}}}
	}
	scoped := quota.Spec.Scopes != nil || quota.Spec.ScopeSelector != nil
	quota.Spec.Hard = g.hardLimits(scoped)
	addCreate(g, quota)
	deployment := g.deployment()
	deployment.Spec.Paused = false
	addCreate(g, deployment)
	g.repeat(16,
		choice{3, func() { addSet[T](g, quotaName, "hard", g.hardLimits(scoped)) }},
		choice{3, func() { addSet[*appsv1.Deployment](g, web, "replicas", g.between(0, 5)) }},
		choice{3, func() { addCreate(g, g.barePod()) }},
		choice{3, g.addProgress}, choice{2, g.addPodDeletion}, choice{1, func() { g.addReport("a node evicts a pod", isRunning, evictByNode) }},
		choice{2, func() { addCreate(g, g.service(web)) }},
		choice{1, func() { addDelete[*corev1.Service](g, serviceName) }},
		choice{2, func() { addCreate(g, newClaim(g.claimName(), "", g.between(1, 3), corev1.ReadWriteOnce)) }},
		choice{1, func() { addDelete[*corev1.PersistentVolumeClaim](g, g.claimName()) }},
		choice{1, func() {
			job := g.job()
			job.Spec.Suspend = new(true)
			addCreate(g, job)
		}},
		choice{1, func() { addDelete[*batchv1.Job](g, task) }},
		choice{1, func() {
			addDelete[T](g, quotaName)
			addCreate(g, quota)
		}},
	)
}

// hardLimits draws the limits of a quota. One with a scope can limit only pods.
func (g *generator) hardLimits(scoped bool) corev1.ResourceList {
	hard := corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(int64(g.between(1, 6)), resource.DecimalSI)}
	maybe := func(name corev1.ResourceName, values ...string) {
		if g.oneIn(2) {
			hard[name] = resource.MustParse(oneOf(g, values...))
		}
	}
	maybe(corev1.ResourceRequestsCPU, "250m", "500m", "1")
	if !scoped {
		maybe(corev1.ResourceServices, "0", "1")
		maybe(corev1.ResourceServicesNodePorts, "1", "2")
		maybe(corev1.ResourcePersistentVolumeClaims, "1", "2")
		maybe(corev1.ResourceRequestsStorage, "2Gi", "4Gi")
		maybe("count/jobs.batch", "0", "1")
		maybe("count/pods", "3", "8")
	}
	return hard
}

func (g *generator) barePod() *corev1.Pod {
	pod := &corev1.Pod{Name: fmt.Sprint("pod-", len(g.steps)), Labels: map[string]string{appLabel: "bare"}, Spec: basePodSpec("v0")}
	pod.Spec.Containers[0].Resources.Requests = oneOf(g, nil, cpu("100m"), cpu("300m"))
	pod.Spec.PriorityClassName = oneOf(g, "", "low")
	pod.Spec.ActiveDeadlineSeconds = oneOf(g, nil, new(int64(day)))
	return pod
}

func cpu(amount string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(amount)}
}

// poke makes the controllers reconcile an object, by a change that is not compared.
func poke[T object](r *run, o twin[T]) {
	patch(r, o, types.MergePatchType, r.pokePatch())
}

func (r *run) pokePatch() string {
	r.pokes++
	return fmt.Sprintf(`{"metadata":{"annotations":{%q:"%d"}}}`, pokeAnnotation, r.pokes)
}

// pokeStarvedReplicaSets ends the backoff of a ReplicaSet whose pods a quota has refused, which grows to minutes on both
// sides. It reports whether there was one.
func (r *run) pokeStarvedReplicaSets(views twin[view]) bool {
	sets := twin[[]*appsv1.ReplicaSet]{objectsOf[*appsv1.ReplicaSet](views[ours]), objectsOf[*appsv1.ReplicaSet](views[upstream])}
	if len(sets[ours]) != 1 || len(sets[upstream]) != 1 {
		return false
	}
	set := twin[*appsv1.ReplicaSet]{sets[ours][0], sets[upstream][0]}
	if !slices.ContainsFunc(set[:], func(rs *appsv1.ReplicaSet) bool { return len(rs.Status.Conditions) > 0 }) {
		return false
	}
	poke(r, set)
	return true
}
