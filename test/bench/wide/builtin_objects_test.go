//go:build system

package wide

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// mainContainer is the name of the first container of each pod.
const mainContainer = "server"

// fixedTime is in the statuses, so that both sides get the same bytes.
var fixedTime = metav1.NewTime(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))

func (g generator) configMap(meta metav1.ObjectMeta) runtime.Object {
	data := map[string]string{"revision": specStamp.text(0)}
	for _, word := range g.distinctWords(g.between(3, 6)) {
		data[word+".conf"] = g.sentence(15, 40)
	}
	return &corev1.ConfigMap{ObjectMeta: meta, Data: data}
}

func (g generator) credentials(meta metav1.ObjectMeta) runtime.Object {
	return &corev1.Secret{ObjectMeta: meta, Data: map[string][]byte{
		"revision": []byte(specStamp.text(0)), "username": []byte(g.word()), "password": []byte(g.digest()),
	}}
}

// helmRelease is like Helm's record of a large chart: compressed data in base64, of about 200 KiB.
func (g generator) helmRelease(meta metav1.ObjectMeta) runtime.Object {
	var compressed []byte
	for size := g.between(130, 170) << 10; len(compressed) < size; {
		compressed = binary.LittleEndian.AppendUint64(compressed, g.Uint64())
	}
	return &corev1.Secret{ObjectMeta: meta, Type: "helm.sh/release.v1", Data: map[string][]byte{
		"revision": []byte(specStamp.text(0)), "release": base64.StdEncoding.AppendEncode(nil, compressed),
	}}
}

func (g generator) service(meta metav1.ObjectMeta) runtime.Object {
	service := &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{Selector: map[string]string{"app": meta.Name}}}
	for i, word := range g.distinctWords(g.between(1, 3)) {
		service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{Name: word, Port: int32(8080 + i), TargetPort: intstr.FromString(word)})
	}
	return service
}

func (g generator) lease(meta metav1.ObjectMeta) runtime.Object {
	return &coordinationv1.Lease{ObjectMeta: meta, Spec: coordinationv1.LeaseSpec{
		HolderIdentity: new(specStamp.text(0)), LeaseDurationSeconds: new(int32(15)), RenewTime: new(metav1.NewMicroTime(fixedTime.Time)),
	}}
}

func (g generator) event(meta metav1.ObjectMeta) runtime.Object {
	return &corev1.Event{
		ObjectMeta: meta, Type: corev1.EventTypeNormal, Reason: capitalize(g.word()), Message: g.sentence(6, 20),
		InvolvedObject: corev1.ObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Namespace: workNamespace, Name: g.dnsLabel()},
		Source:         corev1.EventSource{Component: operatorName}, Count: 1, FirstTimestamp: fixedTime, LastTimestamp: fixedTime,
	}
}

// deployment is paused, so that a change of its template starts no rollout.
func (g generator) deployment(meta metav1.ObjectMeta) runtime.Object {
	selector := map[string]string{"app": meta.Name}
	labels := maps.Clone(selector)
	labels["app.kubernetes.io/component"] = g.word()
	return &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{
		Paused: true, Replicas: new(int32(g.between(1, 5))), Selector: &metav1.LabelSelector{MatchLabels: selector},
		Template: corev1.PodTemplateSpec{
			ObjectMeta: metav1.ObjectMeta{Labels: labels, Annotations: map[string]string{"revision": specStamp.text(0), "checksum/config": g.digest()}},
			Spec:       g.podSpec(selector, g.between(2, 3)),
		},
	}}
}

// pod is bound to a simulated node. It has no grace period, because no kubelet would confirm its deletion.
func (g generator) pod(meta metav1.ObjectMeta) runtime.Object {
	meta.Annotations["revision"] = specStamp.text(0)
	spec := g.podSpec(map[string]string{"app": g.word()}, 1)
	spec.NodeName, spec.TerminationGracePeriodSeconds = plane.NodeName(g.IntN(nodeCount)), new(int64(0))
	return &corev1.Pod{ObjectMeta: meta, Spec: spec}
}

func (g generator) podSpec(selector map[string]string, containers int) corev1.PodSpec {
	spec := corev1.PodSpec{
		Volumes: g.volumes(), Affinity: antiAffinity(selector), Tolerations: g.tolerations(),
		SecurityContext: &corev1.PodSecurityContext{
			RunAsNonRoot: new(true), FSGroup: new(int64(g.between(1000, 2000))),
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
		},
	}
	for i, name := range append([]string{mainContainer}, g.distinctWords(containers-1)...) {
		spec.Containers = append(spec.Containers, g.container(name, int32(8080+i), spec.Volumes))
	}
	return spec
}

func (g generator) container(name string, port int32, volumes []corev1.Volume) corev1.Container {
	probe := func(path string) *corev1.Probe {
		return &corev1.Probe{PeriodSeconds: int32(g.between(5, 30)), ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: path, Port: intstr.FromInt32(port)}}}
	}
	c := corev1.Container{
		Name: name, Image: fmt.Sprintf("registry.example/%s/%s:%d.%d", g.word(), name, g.IntN(5), g.IntN(30)),
		Ports:     []corev1.ContainerPort{{Name: name, ContainerPort: port, Protocol: corev1.ProtocolTCP}},
		Env:       []corev1.EnvVar{{Name: "POD_NAME", ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.name"}}}},
		Resources: g.resources(), LivenessProbe: probe("/healthz"), ReadinessProbe: probe("/readyz"),
		SecurityContext: &corev1.SecurityContext{
			AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		},
	}
	for _, word := range g.distinctWords(g.between(2, 6)) {
		c.Args = append(c.Args, "--"+word+"="+g.dnsLabel())
	}
	for _, word := range g.distinctWords(g.between(3, 9)) {
		variable := corev1.EnvVar{Name: "APP_" + strings.ToUpper(word), Value: g.dnsLabel()}
		if g.IntN(4) == 0 {
			variable.Value, variable.ValueFrom = "", &corev1.EnvVarSource{SecretKeyRef: g.secretKey()}
		}
		c.Env = append(c.Env, variable)
	}
	for _, v := range volumes {
		c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: v.Name, MountPath: "/var/lib/" + v.Name, ReadOnly: v.EmptyDir == nil})
	}
	return c
}

func (g generator) secretKey() *corev1.SecretKeySelector {
	return &corev1.SecretKeySelector{LocalObjectReference: corev1.LocalObjectReference{Name: g.dnsLabel()}, Key: g.word()}
}

func (g generator) resources() corev1.ResourceRequirements {
	memory := resource.MustParse(fmt.Sprintf("%dMi", 32*g.between(1, 16)))
	return corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(fmt.Sprintf("%dm", 10*g.between(1, 50))), corev1.ResourceMemory: memory},
		Limits:   corev1.ResourceList{corev1.ResourceMemory: memory},
	}
}

func (g generator) volumes() (volumes []corev1.Volume) {
	for _, name := range g.distinctWords(g.between(2, 4)) {
		sources := []corev1.VolumeSource{
			{EmptyDir: &corev1.EmptyDirVolumeSource{}},
			{Secret: &corev1.SecretVolumeSource{SecretName: g.dnsLabel()}},
			{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: g.dnsLabel()}}},
		}
		volumes = append(volumes, corev1.Volume{Name: name, VolumeSource: sources[g.IntN(len(sources))]})
	}
	return volumes
}

func (g generator) tolerations() (tolerations []corev1.Toleration) {
	for _, word := range g.distinctWords(g.between(0, 2)) {
		tolerations = append(tolerations, corev1.Toleration{Key: "platform.example/" + word, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule})
	}
	return tolerations
}

func antiAffinity(selector map[string]string) *corev1.Affinity {
	term := corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: selector}}
	return &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{Weight: 100, PodAffinityTerm: term}},
	}}
}

// podStatus is that of a running pod.
func (g generator) podStatus() any {
	address := fmt.Sprintf("10.128.%d.%d", g.IntN(250), g.between(2, 250))
	status := corev1.PodStatus{
		Phase: corev1.PodRunning, StartTime: &fixedTime, HostIP: "192.0.2.9", PodIP: address, PodIPs: []corev1.PodIP{{IP: address}},
		Conditions: []corev1.PodCondition{{Type: "bench.example/Checked", Status: corev1.ConditionTrue, Message: statusStamp.text(0)}},
		ContainerStatuses: []corev1.ContainerStatus{{
			Name: mainContainer, Ready: true, Started: new(true), Image: "registry.example/server:1.0",
			ImageID: "registry.example/server@sha256:" + g.digest(), ContainerID: "containerd://" + g.digest(),
			State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: fixedTime}},
		}},
	}
	for _, condition := range []corev1.PodConditionType{corev1.PodScheduled, corev1.PodInitialized, corev1.ContainersReady, corev1.PodReady} {
		status.Conditions = append(status.Conditions, corev1.PodCondition{Type: condition, Status: corev1.ConditionTrue, LastTransitionTime: fixedTime})
	}
	return status
}

// deploymentStatus has only a condition of its own, because the controller would undo a change of any other field.
func (g generator) deploymentStatus() any {
	return appsv1.DeploymentStatus{Conditions: []appsv1.DeploymentCondition{{
		Type: "Checked", Status: corev1.ConditionTrue, Reason: capitalize(g.word()), Message: statusStamp.text(0),
		LastUpdateTime: fixedTime, LastTransitionTime: fixedTime,
	}}}
}
