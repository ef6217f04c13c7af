//go:build system

package differential

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The names of the workloads, which are also the values of their pods' label app.
const (
	web   = "web"
	db    = "db"
	agent = "agent"
	task  = "task"
	cron  = "cron"
)

const (
	appLabel     = "app"
	versionLabel = "version"
	diskLabel    = "disk"
	taintKey     = "dedicated"
	// testScheduler is the scheduler name of the pods that the test binds.
	testScheduler = "test"
	// day is a number of seconds that no history lasts.
	day = 86400
)

func basePodSpec(version string) corev1.PodSpec {
	return corev1.PodSpec{
		SchedulerName:                 testScheduler,
		NodeSelector:                  map[string]string{historyLabel: placeholder},
		AutomountServiceAccountToken:  new(false), // The token's volume has a random name.
		TerminationGracePeriodSeconds: new(int64(day)),
		Containers:                    []corev1.Container{{Name: "main", Image: "app:" + version}},
	}
}

func (g *generator) drawTemplates() {
	for i := range 4 {
		version := fmt.Sprint("v", i)
		spec := basePodSpec(version)
		spec.Containers[0].Ports = []corev1.ContainerPort{{Name: oneOf(g, "http", "http", "other"), ContainerPort: g.between(8080, 8081)}}
		spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m")}
		spec.Tolerations = g.tolerations()
		// The default toleration of a failed node ends after five minutes, which may be in the middle of a history.
		for _, key := range []string{corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable} {
			spec.Tolerations = append(spec.Tolerations, corev1.Toleration{Key: key, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute})
		}
		g.templates = append(g.templates, corev1.PodTemplateSpec{Labels: map[string]string{versionLabel: version}, Spec: spec})
	}
}

func (g *generator) tolerations() []corev1.Toleration {
	return oneOf(g, nil, nil, nil,
		[]corev1.Toleration{{Key: taintKey, Operator: corev1.TolerationOpExists}},
		[]corev1.Toleration{{Key: taintKey, Value: "a"}},
		[]corev1.Toleration{{Key: taintKey, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule}},
		[]corev1.Toleration{{Key: taintKey, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: new(int64(day))}},
	)
}

// template returns one of the history's versions for a workload.
func (g *generator) template(app string) corev1.PodTemplateSpec {
	template := oneOf(g, g.templates...)
	template = *template.DeepCopy()
	template.Labels[appLabel] = app
	return template
}

func selectorOf(app string) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: map[string]string{appLabel: app}}
}

func (g *generator) minReadySeconds() int32 { return oneOf[int32](g, 0, 0, longMinReadySeconds) }

func (g *generator) historyLimit() *int32 { return new(oneOf[int32](g, 0, 1, 10)) }
