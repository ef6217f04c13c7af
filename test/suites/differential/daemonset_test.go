//go:build system

package differential

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func daemonSetHistory(g *generator) {
	for i := range g.templates {
		spec := &g.templates[i].Spec
		spec.Tolerations, spec.HostNetwork = g.tolerations(), g.oneIn(4)
		if g.oneIn(4) {
			spec.NodeSelector[diskLabel] = "ssd"
		} else if g.oneIn(4) {
			spec.Affinity = &corev1.Affinity{NodeAffinity: g.nodeAffinity()}
		}
	}
	g.addNodes(int(g.between(2, 4)))
	addCreate(g, g.daemonSet())
	g.addProgress()
	g.repeat(18, choice{6, g.editDaemonSet}, choice{6, g.addProgress}, choice{5, g.addPodEvent}, choice{5, g.addNodeEvent})
}

func (g *generator) daemonSet() *appsv1.DaemonSet {
	return &appsv1.DaemonSet{Name: agent, Spec: appsv1.DaemonSetSpec{
		Selector: selectorOf(agent), Template: g.template(agent),
		UpdateStrategy: g.daemonSetStrategy(), MinReadySeconds: g.minReadySeconds(), RevisionHistoryLimit: g.historyLimit(),
	}}
}

func (g *generator) daemonSetStrategy() appsv1.DaemonSetUpdateStrategy {
	if g.oneIn(5) {
		return appsv1.DaemonSetUpdateStrategy{Type: appsv1.OnDeleteDaemonSetStrategyType}
	}
	zero := new(intstr.FromInt32(0))
	return appsv1.DaemonSetUpdateStrategy{Type: appsv1.RollingUpdateDaemonSetStrategyType, RollingUpdate: oneOf(g,
		&appsv1.RollingUpdateDaemonSet{MaxSurge: g.amount(), MaxUnavailable: zero},
		&appsv1.RollingUpdateDaemonSet{MaxSurge: zero, MaxUnavailable: g.amount()},
	)}
}

func (g *generator) editDaemonSet() {
	type T = *appsv1.DaemonSet
	g.repeat(1,
		choice{9, func() { addSet[T](g, agent, "template", g.template(agent)) }},
		choice{3, func() { addSet[T](g, agent, "updateStrategy", g.daemonSetStrategy()) }},
		choice{1, func() { addSet[T](g, agent, "minReadySeconds", g.minReadySeconds()) }},
		choice{1, func() { addSet[T](g, agent, "revisionHistoryLimit", g.historyLimit()) }},
		choice{1, func() {
			addDelete[T](g, agent)
			g.addProgress()
			addCreate(g, g.daemonSet())
		}},
	)
}

// wakeUpstreamDaemonSet makes upstream reconcile the DaemonSet, which it omits when a node with a pod gets a NoSchedule
// taint. Tripod gets no such help.
func (r *run) wakeUpstreamDaemonSet(v view) {
	for _, set := range objectsOf[*appsv1.DaemonSet](v) {
		r.both(func(i int, s *side) error {
			if i == ours || set.DeletionTimestamp != nil {
				return nil
			}
			_, err := s.client.AppsV1().DaemonSets(r.namespace).Patch(r.ctx, set.Name, types.MergePatchType, []byte(r.pokePatch()), metav1.PatchOptions{})
			return err
		})
	}
}
