package autoscaler

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/autoscaling"
)

// report records the events and metrics of a host's outcome. The reasons and label values are upstream's.
func (a *applier) report(h *hostPlan) {
	name, gpu := h.node.Name, string(gpuResource(h.state.Allocatable))
	event := func(kind, reason, text string) {
		// kubectl describe finds the events of a node by its name in place of the UID.
		node := &corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: name, UID: types.UID(name)}
		a.Recorder.Event(node, kind, reason, text+", because "+h.state.Reason)
	}
	switch h.outcome {
	case noOutcome:
	case startRequested:
		event(corev1.EventTypeNormal, "ScaledUpGroup", "Starting the host")
		a.metrics.scaledUp.WithLabelValues(gpu).Inc()
		for _, pod := range h.triggers {
			a.Recorder.Event(pod, corev1.EventTypeNormal, "TriggeredScaleUp", "Starting host "+name+" for this pod")
		}
	case startRefused:
		event(corev1.EventTypeWarning, "FailedToScaleUpGroup", "Gave up on the host")
		a.metrics.failedScaleUps.WithLabelValues("cloudProviderError", gpu).Inc()
	case startTimedOut:
		event(corev1.EventTypeWarning, "ScaleUpTimedOut", "Gave up on the host")
		a.metrics.failedScaleUps.WithLabelValues("timeout", gpu).Inc()
	case drainStarted:
		event(corev1.EventTypeNormal, "ScaleDown", "Draining the node")
	case drainCancelled:
		event(corev1.EventTypeNormal, "ScaleDownCancelled", "Cancelled the drain")
	case scaleDownFailed:
		event(corev1.EventTypeWarning, "ScaleDownFailed", "The host was not switched off")
	case poweredOff:
		reason, label := "ScaleDown", "underutilized"
		if h.empty {
			reason, label = "ScaleDownEmpty", "empty"
		}
		event(corev1.EventTypeNormal, reason, "Switched the host off")
		a.metrics.scaledDown.WithLabelValues(label, gpu).Inc()
	}
}

// reportUnplaced records an event on each pod for which no host can be started, unless the pod already has it.
func (a *applier) reportUnplaced(p plan) {
	unsuitable, unavailable := 0, 0
	for _, h := range p.hosts {
		switch {
		case h.state.Phase == autoscaling.Stopping, h.state.Blocked != "":
			unavailable++
		case h.state.Phase == autoscaling.Off:
			unsuitable++
		}
	}
	message := "No host was started for this pod, because all autoscaled hosts are already on or out of the autoscaler's control"
	if unsuitable+unavailable > 0 {
		message = fmt.Sprintf("No host was started for this pod. Of the hosts that are off, %d would not fit it and %d cannot be started now (see `controld why node`)", unsuitable, unavailable)
	}
	reported := make(map[types.UID]string, len(p.unplaced))
	for _, pod := range p.unplaced {
		if reported[pod.UID] = message; a.unplaced[pod.UID] != message {
			a.Recorder.Event(pod, corev1.EventTypeNormal, "NotTriggerScaleUp", message)
		}
	}
	a.unplaced = reported
}
