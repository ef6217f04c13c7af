//go:build system

package differential

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func statefulSetHistory(g *generator) {
	g.addNodes(2)
	addCreate(g, g.statefulSet())
	if g.oneIn(2) {
		addCreate(g, g.service(db))
	} else {
		addCreate(g, g.budget(db))
	}
	g.addProgress()
	g.repeat(18,
		choice{9, g.editStatefulSet}, choice{7, g.addProgress}, choice{4, g.addPodEvent}, choice{1, g.addNodeEvent},
		choice{1, func() { g.editService(db) }}, choice{1, func() { g.editBudget(db) }},
	)
}

func (g *generator) statefulSet() *appsv1.StatefulSet {
	set := &appsv1.StatefulSet{Name: db, Spec: appsv1.StatefulSetSpec{
		Selector: selectorOf(db), Template: g.template(db), Replicas: new(g.between(1, 4)), ServiceName: serviceName,
		PodManagementPolicy: oneOf(g, appsv1.OrderedReadyPodManagement, appsv1.ParallelPodManagement),
		UpdateStrategy:      g.statefulSetStrategy(), MinReadySeconds: g.minReadySeconds(), RevisionHistoryLimit: g.historyLimit(),
		Ordinals: oneOf(g, nil, nil, &appsv1.StatefulSetOrdinals{Start: 2}), PersistentVolumeClaimRetentionPolicy: g.retention(),
	}}
	if g.oneIn(2) {
		set.Spec.VolumeClaimTemplates = []corev1.PersistentVolumeClaim{*newClaim("data", "", 1, corev1.ReadWriteOnce)}
	}
	return set
}

// statefulSetStrategy always sets rollingUpdate for its type. Without it, upstream chooses the revision of a new pod by
// the last status that it wrote, which depends on timing.
func (g *generator) statefulSetStrategy() appsv1.StatefulSetUpdateStrategy {
	rolling := appsv1.StatefulSetUpdateStrategy{
		Type:          appsv1.RollingUpdateStatefulSetStrategyType,
		RollingUpdate: &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(oneOf[int32](g, 0, 0, 1, 2)), MaxUnavailable: oneOf(g, nil, g.amount())},
	}
	return oneOf(g, rolling, rolling, rolling,
		appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType},
		appsv1.StatefulSetUpdateStrategy{Type: appsv1.RecreateStatefulSetStrategyType},
	)
}

func (g *generator) retention() *appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy {
	policies := []appsv1.PersistentVolumeClaimRetentionPolicyType{
		appsv1.RetainPersistentVolumeClaimRetentionPolicyType, appsv1.DeletePersistentVolumeClaimRetentionPolicyType,
	}
	return &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{WhenDeleted: oneOf(g, policies...), WhenScaled: oneOf(g, policies...)}
}

func (g *generator) editStatefulSet() {
	type T = *appsv1.StatefulSet
	g.repeat(1,
		choice{7, func() { addSet[T](g, db, "template", g.template(db)) }},
		choice{5, func() { addSet[T](g, db, "replicas", g.between(0, 5)) }},
		choice{3, func() { addSet[T](g, db, "updateStrategy", g.statefulSetStrategy()) }},
		choice{1, func() { addSet[T](g, db, "ordinals", appsv1.StatefulSetOrdinals{Start: g.between(0, 2)}) }},
		choice{1, func() { addSet[T](g, db, "minReadySeconds", g.minReadySeconds()) }},
		choice{1, func() { addSet[T](g, db, "revisionHistoryLimit", g.historyLimit()) }},
		choice{1, func() { addSet[T](g, db, "persistentVolumeClaimRetentionPolicy", g.retention()) }},
		choice{1, func() {
			addDelete[T](g, db)
			g.addProgress()
			addCreate(g, g.statefulSet())
		}},
	)
}
