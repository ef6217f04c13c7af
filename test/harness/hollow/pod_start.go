package hollow

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// startPod sends the requests of a node that starts a pod with a token volume and a readiness probe. The pod
// starts at once, and passes its first probe.
func (n *node) startPod(ctx context.Context, ref podRef, encoded []byte, slot int) error {
	var pod corev1.Pod
	err := pod.Unmarshal(encoded)
	call := func(kind string, r request) {
		if err == nil {
			err = n.client.callUntilSuccess(ctx, kind, r)
		}
	}
	report := func(status corev1.PodStatus) {
		if n.behavior.readsPodBeforePatch {
			call("pods", get(ref.path()))
		}
		call("pods/status", patchStatus(ref.path(), status))
	}
	ready := testpods.RunningStatus(&pod, testpods.NodeIP(n.index), testpods.PodIP(n.index, slot), time.Now())
	patches, reportProgress := statusPatches(ready), report
	if n.behavior.combinesStatuses {
		patches[1], patches[3].Phase = withSandbox(patches[0], patches[1]), ready.Phase
		reportProgress = func(corev1.PodStatus) {}
	}
	reportProgress(patches[0])
	call("serviceaccounts/token", tokenRequest(ref))
	if n.behavior.rootCACacheTime > 0 {
		call("configmaps", rootCARequest(ref))
	}
	report(patches[1])
	go func() { // A pod does not wait for its Events, and also starts without them.
		for _, container := range pod.Spec.Containers {
			for _, reason := range containerEvents {
				_, _ = n.client.call(ctx, "events", n.eventRequest(ref, container, reason))
			}
		}
	}()
	reportProgress(patches[2])
	report(patches[3])
	return err
}

// statusPatches returns the changes that lead to the status of a ready pod.
func statusPatches(ready corev1.PodStatus) [statusPatchesPerPod]corev1.PodStatus {
	accepted := corev1.PodStatus{ObservedGeneration: ready.ObservedGeneration, StartTime: ready.StartTime, HostIP: ready.HostIP, HostIPs: ready.HostIPs}
	sandbox := corev1.PodStatus{PodIP: ready.PodIP, PodIPs: ready.PodIPs}
	running := corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: slices.Clone(ready.ContainerStatuses)}
	probed := corev1.PodStatus{ContainerStatuses: ready.ContainerStatuses}
	for _, c := range ready.Conditions {
		switch c.Type {
		case corev1.PodReadyToStartContainers:
			sandbox.Conditions = append(sandbox.Conditions, c)
			c.Status = corev1.ConditionFalse
		case corev1.PodReady, corev1.ContainersReady:
			probed.Conditions = append(probed.Conditions, c)
			c.Status = corev1.ConditionFalse
		}
		accepted.Conditions = append(accepted.Conditions, c)
	}
	for i, c := range ready.ContainerStatuses {
		running.ContainerStatuses[i].Ready = false
		accepted.ContainerStatuses = append(accepted.ContainerStatuses, corev1.ContainerStatus{Name: c.Name, Image: c.Image, Started: new(false),
			VolumeMounts: c.VolumeMounts, State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ContainerCreating"}}})
	}
	return [...]corev1.PodStatus{accepted, sandbox, running, probed}
}

// withSandbox combines the first two results of statusPatches.
func withSandbox(accepted, sandbox corev1.PodStatus) corev1.PodStatus {
	others := slices.DeleteFunc(slices.Clone(accepted.Conditions), func(c corev1.PodCondition) bool { return c.Type == corev1.PodReadyToStartContainers })
	accepted.PodIP, accepted.PodIPs, accepted.Conditions = sandbox.PodIP, sandbox.PodIPs, slices.Concat(sandbox.Conditions, others)
	return accepted
}

func rootCARequest(p podRef) request {
	return get(namespacePath(p.namespace) + "/configmaps/" + rootCA)
}

func tokenRequest(p podRef) request {
	return write(http.MethodPost, namespacePath(p.namespace)+"/serviceaccounts/default/token", "authentication.k8s.io/v1", &authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(3607)),
			BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: p.name, UID: types.UID(p.uid)}},
	})
}

func (n *node) eventRequest(p podRef, container corev1.Container, reason string) request {
	now := metav1.Now()
	return write(http.MethodPost, namespacePath(p.namespace)+"/events", "v1", &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Name: fmt.Sprintf("%s.%x", p.name, now.UnixNano())},
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: p.namespace, Name: p.name, UID: types.UID(p.uid)},
		Type:           corev1.EventTypeNormal, Reason: reason, Message: reason + " " + container.Image, FirstTimestamp: now, LastTimestamp: now, Count: 1,
		Source: corev1.EventSource{Component: "kubelet", Host: n.name}, ReportingController: "kubelet", ReportingInstance: n.name,
	})
}
