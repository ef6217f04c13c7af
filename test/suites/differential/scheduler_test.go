//go:build system

package differential

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"
)

// The topology keys belong to one history, so that the nodes of others form no domains.
const (
	zoneKey = placeholder + ".example.com/zone"
	hostKey = placeholder + ".example.com/host"
	gpu     = "example.com/gpu"
)

// createClasses creates the classes that all histories share.
func createClasses(ctx context.Context, client kubernetes.Interface) error {
	for _, class := range []*schedulingv1.PriorityClass{
		{Name: "low", Value: 10}, {Name: "medium", Value: 20}, {Name: "high", Value: 30},
		{Name: "patient", Value: 30, PreemptionPolicy: new(corev1.PreemptNever)},
	} {
		if _, err := client.SchedulingV1().PriorityClasses().Create(ctx, class, metav1.CreateOptions{}); err != nil {
			return err
		}
	}
	for name, mode := range map[string]storagev1.VolumeBindingMode{immediateClass: storagev1.VolumeBindingImmediate, lateClass: storagev1.VolumeBindingWaitForFirstConsumer} {
		class := &storagev1.StorageClass{Name: name, Provisioner: "kubernetes.io/no-provisioner", VolumeBindingMode: &mode, AllowVolumeExpansion: new(true)}
		if _, err := client.StorageV1().StorageClasses().Create(ctx, class, metav1.CreateOptions{}); err != nil {
			return err
		}
	}
	return nil
}

func schedulerHistory(g *generator) {
	for range g.between(2, 4) {
		g.addSchedulerNode()
	}
	if g.oneIn(2) {
		addCreate(g, &policyv1.PodDisruptionBudget{Name: budgetName, Spec: policyv1.PodDisruptionBudgetSpec{
			Selector: selectorOf("a"), MinAvailable: new(intstr.FromInt32(g.between(1, 2))),
		}})
	}
	g.repeat(26,
		choice{16, func() { g.addScheduledPod(g.constrainedPod()) }},
		choice{4, g.addProgress}, choice{1, g.addPodDeletion}, choice{3, g.addNodeEdit}, choice{1, g.addSchedulerNode},
		choice{1, func() { g.addReport("a pod ends", isRunning, exit(0)) }},
		choice{1, func() {
			app := g.app()
			g.addPodAction("label a pod with app="+app, isRunning, func(r *run, pod twin[*corev1.Pod]) {
				patch(r, pod, types.MergePatchType, fmt.Sprintf(`{"metadata":{"labels":{"app":%q}}}`, app))
			})
		}},
	)
}

func (g *generator) app() string { return oneOf(g, "a", "a", "b") }

func (g *generator) addSchedulerNode() {
	name := g.uniqueName("node")
	labels := map[string]string{historyLabel: placeholder, hostKey: name, diskLabel: oneOf(g, "ssd", "ssd", "hdd"), "rank": fmt.Sprint(g.between(1, 3))}
	if !g.oneIn(8) {
		labels[zoneKey] = oneOf(g, "east", "west")
	}
	g.addNode(newNode(name, labels, corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse(oneOf(g, "1", "2")), corev1.ResourceMemory: resource.MustParse("2Gi"),
		corev1.ResourcePods: resource.MustParse(oneOf(g, "2", "10", "10")), gpu: resource.MustParse(oneOf(g, "0", "1", "2")),
	}))
}

func (g *generator) scheduledPod() *corev1.Pod {
	pod := &corev1.Pod{Name: fmt.Sprint("pod-", len(g.steps)), Spec: basePodSpec("v0")}
	pod.Labels = map[string]string{appLabel: g.app(), versionLabel: oneOf(g, "v0", "v1")}
	pod.Spec.SchedulerName = corev1.DefaultSchedulerName
	pod.Spec.PriorityClassName = oneOf(g, "", "low", "low", "medium", "high", "patient")
	pod.Spec.Containers[0].Resources = corev1.ResourceRequirements{Requests: cpu(oneOf(g, "100m", "400m", "600m", "900m")), Limits: corev1.ResourceList{}}
	return pod
}

func (g *generator) constrainedPod() *corev1.Pod {
	pod := g.scheduledPod()
	spec, container := &pod.Spec, &pod.Spec.Containers[0]
	spec.Tolerations, spec.Affinity = g.tolerations(), &corev1.Affinity{}
	g.repeat(g.IntN(3),
		choice{2, func() {
			container.Resources.Requests[corev1.ResourceMemory] = resource.MustParse(oneOf(g, "512Mi", "1536Mi"))
		}},
		choice{1, func() { container.Resources.Limits[gpu] = resource.MustParse("1") }},
		choice{1, func() {
			spec.InitContainers = []corev1.Container{{
				Name: "init", Image: "app:v0", Resources: corev1.ResourceRequirements{Requests: cpu("700m")},
				RestartPolicy: oneOf(g, nil, new(corev1.ContainerRestartPolicyAlways)),
			}}
		}},
		choice{2, func() {
			container.Ports = []corev1.ContainerPort{{
				ContainerPort: 80, HostPort: 80, HostIP: oneOf(g, "", "", "192.0.2.7", "192.0.2.8"), Protocol: oneOf(g, corev1.ProtocolTCP, corev1.ProtocolTCP, corev1.ProtocolUDP),
			}}
		}},
		choice{1, func() { spec.Resources = &corev1.ResourceRequirements{Requests: cpu("1700m")} }},
		choice{1, func() { spec.NodeSelector[diskLabel] = "ssd" }},
		choice{2, func() { spec.Affinity.NodeAffinity = g.nodeAffinity() }},
		choice{2, func() {
			spec.Affinity.PodAffinity = &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: g.affinityTerms()}
		}},
		choice{3, func() {
			spec.Affinity.PodAntiAffinity = &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: g.affinityTerms()}
		}},
		choice{4, func() { spec.TopologySpreadConstraints = g.spreadConstraints() }},
	)
	return pod
}

func (g *generator) nodeAffinity() *corev1.NodeAffinity {
	selector := &corev1.NodeSelector{}
	for range g.between(1, 2) {
		selector.NodeSelectorTerms = append(selector.NodeSelectorTerms, corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{oneOf(g,
			corev1.NodeSelectorRequirement{Key: diskLabel, Operator: oneOf(g, corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn), Values: []string{oneOf(g, "ssd", "hdd")}},
			corev1.NodeSelectorRequirement{Key: zoneKey, Operator: oneOf(g, corev1.NodeSelectorOpExists, corev1.NodeSelectorOpDoesNotExist)},
			corev1.NodeSelectorRequirement{Key: "rank", Operator: oneOf(g, corev1.NodeSelectorOpGt, corev1.NodeSelectorOpLt), Values: []string{"2"}},
		)}})
	}
	return &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: selector}
}

func (g *generator) affinityTerms() (terms []corev1.PodAffinityTerm) {
	for range oneOf(g, 1, 1, 2) {
		term := corev1.PodAffinityTerm{LabelSelector: selectorOf(g.app()), TopologyKey: oneOf(g, zoneKey, hostKey)}
		switch g.IntN(6) {
		case 0:
			term.MatchLabelKeys = []string{versionLabel}
		case 1:
			term.MismatchLabelKeys = []string{versionLabel}
		}
		terms = append(terms, term)
	}
	return terms
}

func (g *generator) spreadConstraints() (constraints []corev1.TopologySpreadConstraint) {
	policies := []*corev1.NodeInclusionPolicy{nil, new(corev1.NodeInclusionPolicyHonor), new(corev1.NodeInclusionPolicyIgnore)}
	for _, key := range oneOf(g, []string{zoneKey}, []string{hostKey}, []string{zoneKey, hostKey}) {
		constraint := corev1.TopologySpreadConstraint{
			TopologyKey: key, LabelSelector: selectorOf(g.app()), MaxSkew: oneOf[int32](g, 1, 1, 2), WhenUnsatisfiable: corev1.ScheduleAnyway,
			NodeAffinityPolicy: oneOf(g, policies...), NodeTaintsPolicy: oneOf(g, policies...), MatchLabelKeys: oneOf(g, nil, nil, []string{versionLabel}),
		}
		if !g.oneIn(6) {
			constraint.WhenUnsatisfiable, constraint.MinDomains = corev1.DoNotSchedule, oneOf(g, nil, nil, new(int32(3)))
		}
		constraints = append(constraints, constraint)
	}
	return constraints
}

// addScheduledPod adds a step that gives a pod to the schedulers. Most pods involve the extender. The others can run on
// only one node, so they cover the schedulers' usual path and still leave no choice.
func (g *generator) addScheduledPod(template *corev1.Pod) {
	pinned, gated, n := g.oneIn(4), g.oneIn(10), g.IntN(1000)
	if !pinned {
		template.Spec.Containers[0].Resources.Limits[extenderResource] = resource.MustParse("1")
	}
	if gated {
		template.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "example.com/gate"}}
	}
	g.add("schedule "+toJSON(template), func(r *run) {
		r.prepareScheduling()
		pod := template.DeepCopy()
		for _, node := range pick(find(r, anyNode), n) {
			if pinned {
				pod.Spec.NodeSelector[hostKey] = node[ours].Name
			}
			r.create(pod)
			r.settle("create it with the selector " + toJSON(pod.Spec.NodeSelector))
		}
		for _, pod := range find(r, func(pod *corev1.Pod) bool { return len(pod.Spec.SchedulingGates) > 0 }) {
			setField(r, pod, "schedulingGates", []corev1.PodSchedulingGate{})
		}
	})
}

// prepareScheduling deletes the waiting pod, because two would race for any room that becomes free. It also starts the
// placed pods, whose different start times order the victims of a preemption.
func (r *run) prepareScheduling() {
	pods := find(r, isPending)
	for _, pod := range pods {
		if pod[ours].Spec.NodeName == "" {
			remove(r, pod, metav1.DeleteOptions{})
		} else {
			r.report(pod, becomeAvailable)
		}
	}
	if len(pods) > 0 {
		r.settle("first start the placed pods and delete the waiting one")
	}
}
