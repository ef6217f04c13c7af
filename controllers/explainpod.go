package controllers

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
)

// ExplainPod reports what a pod is waiting for on its node and for its PVCs. The scheduler explains scheduling
// separately.
func (m *Manager) ExplainPod(namespace, name string) ([]Wait, error) {
	pod, err := m.cfg.Informers.Core().V1().Pods().Lister().Pods(namespace).Get(name)
	if err != nil {
		return nil, fmt.Errorf("pod %s/%s: %w", namespace, name, err)
	}
	var waits []Wait
	if pod.Spec.NodeName != "" {
		waits = runtime.PodsWait([]*corev1.Pod{pod})
	}
	// A pod stays Running while its containers wait for their volumes after a reboot.
	if pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed || podstate.Ready(pod) {
		return waits, nil
	}
	for _, claim := range runtime.ClaimNames(pod) {
		_, more, err := m.Explain("pvc", namespace, claim)
		if err != nil {
			continue // the scheduler or the node already reports a missing PVC
		}
		if pod.Spec.NodeName == "" { // the PVC also waits for the scheduler, so keep only what the user has to do
			more = slices.DeleteFunc(more, func(w Wait) bool { return w.By != "you" })
		}
		for _, w := range more {
			waits = append(waits, Wait{For: "claim " + claim + " waits for " + strings.TrimPrefix(w.For, "its deletion waits for "), By: w.By})
		}
	}
	return waits, nil
}
