//go:build system

package differential

import (
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	serviceName = "service"
	budgetName  = "budget"
)

func (g *generator) service(app string) *corev1.Service {
	service := &corev1.Service{Name: serviceName, Labels: map[string]string{"team": "a"}, Spec: corev1.ServiceSpec{
		Selector: g.serviceSelector(app), Ports: g.servicePorts(), PublishNotReadyAddresses: g.oneIn(4), TrafficDistribution: g.trafficDistribution(),
	}}
	switch g.IntN(10) {
	case 0, 1, 2:
		service.Spec.ClusterIP = corev1.ClusterIPNone
	case 3:
		service.Spec.ClusterIP, service.Spec.Ports = corev1.ClusterIPNone, nil
	case 4, 5:
		service.Spec.Type = corev1.ServiceTypeNodePort
	case 6:
		service.Spec.Type, service.Spec.ExternalName = corev1.ServiceTypeExternalName, "example.com"
	}
	return service
}

func (g *generator) serviceSelector(app string) map[string]string {
	selector := map[string]string{appLabel: app}
	if g.oneIn(4) {
		selector[versionLabel] = g.template(app).Labels[versionLabel]
	}
	return selector
}

func (g *generator) servicePorts() []corev1.ServicePort {
	return []corev1.ServicePort{
		{Name: "a", Port: 80, TargetPort: intstr.Parse(oneOf(g, "http", "http", "8080")), AppProtocol: oneOf(g, nil, new("http"))},
		{Name: "b", Port: 81, TargetPort: intstr.Parse(oneOf(g, "other", "9090")), Protocol: oneOf(g, corev1.ProtocolTCP, corev1.ProtocolUDP)},
	}[:g.between(1, 2)]
}

func (g *generator) trafficDistribution() *string {
	return oneOf(g, nil, nil, new(corev1.ServiceTrafficDistributionPreferSameZone), new(corev1.ServiceTrafficDistributionPreferSameNode))
}

func (g *generator) editService(app string) {
	type T = *corev1.Service
	g.repeat(1,
		choice{2, func() { addSet[T](g, serviceName, "selector", g.serviceSelector(app)) }},
		choice{1, func() { addSet[T](g, serviceName, "selector", map[string]string{}) }},
		choice{2, func() { addSet[T](g, serviceName, "ports", g.servicePorts()) }},
		choice{1, func() { addSet[T](g, serviceName, "publishNotReadyAddresses", g.oneIn(2)) }},
		choice{1, func() { addSet[T](g, serviceName, "trafficDistribution", g.trafficDistribution()) }},
		choice{2, func() {
			addDelete[T](g, serviceName)
			addCreate(g, g.service(app))
		}},
	)
}

// budget returns a PodDisruptionBudget for the pods of a workload, or for all pods if app is empty.
func (g *generator) budget(app string) *policyv1.PodDisruptionBudget {
	spec := policyv1.PodDisruptionBudgetSpec{
		Selector:                   &metav1.LabelSelector{},
		UnhealthyPodEvictionPolicy: oneOf(g, nil, new(policyv1.IfHealthyBudget), new(policyv1.AlwaysAllow)),
	}
	if app != "" {
		spec.Selector = selectorOf(app)
	}
	limit := oneOf(g, g.amount(), g.amount(), g.amount(), g.amount(), new(intstr.FromInt32(0)), nil)
	if g.oneIn(2) {
		spec.MinAvailable = limit
	} else {
		spec.MaxUnavailable = limit
	}
	return &policyv1.PodDisruptionBudget{Name: budgetName, Spec: spec}
}

func (g *generator) editBudget(app string) {
	type T = *policyv1.PodDisruptionBudget
	budget := g.budget(app)
	g.repeat(1,
		choice{2, g.addEviction},
		choice{2, func() {
			g.add("set the spec of the budget to "+toJSON(budget.Spec), func(r *run) {
				for _, o := range named[T](r, budgetName) {
					update(r, o, func(o T) { o.Spec = budget.Spec })
					r.settle()
				}
			})
		}},
		choice{1, func() {
			addDelete[T](g, budgetName)
			addCreate(g, budget)
		}},
	)
}
