package sitepower

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Phase is one step of a site power-off. The numbers are sent between releases, and must not change.
type Phase int

// The phases, in order. The first three stop pods.
const (
	Applications Phase = iota
	Databases
	Storage
	Snapshot
	Nodes
	Peers
	// PhaseCount is the number of phases.
	PhaseCount
)

var phaseNames = []string{"applications", "databases", "storage", "snapshot", "nodes", "peers"}

func (p Phase) String() string {
	if p < 0 || p >= PhaseCount {
		return fmt.Sprintf("phase %d", int(p))
	}
	return phaseNames[p]
}

const (
	minDeadline = 30 * time.Second
	maxDeadline = 2 * time.Hour
)

// Schedule has the latest start of each phase, followed by the deadline.
type Schedule [PhaseCount + 1]time.Duration

// NewSchedule divides the time until a deadline. The last quarter is for the shutdown of the peers' operating systems.
func NewSchedule(deadline time.Duration) (Schedule, error) {
	if deadline < minDeadline || deadline > maxDeadline {
		return Schedule{}, fmt.Errorf("the deadline is %v, but must be from 30s to 2h", deadline)
	}
	var s Schedule
	for i, percent := range [len(s)]time.Duration{0, 25, 50, 60, 68, 75, 100} {
		s[i] = deadline * percent / 100
	}
	return s, nil
}

// Shifted returns the schedule with a duration added to each entry.
func (s Schedule) Shifted(by time.Duration) Schedule {
	for i := range s {
		s[i] += by
	}
	return s
}

// GracePeriod returns how much of a phase's time its pods get. The rest is for killing them and unmounting their volumes.
func GracePeriod(phaseTime time.Duration) time.Duration {
	return max(phaseTime-5*time.Second, phaseTime/2)
}

// PhaseAnnotation overrides the phase in which a pod stops.
const PhaseAnnotation = "tripod.dev/poweroff-phase"

// systemCriticalPriority is the value of the PriorityClass system-cluster-critical.
const systemCriticalPriority = 2_000_000_000

// PhaseOf returns the phase in which a pod stops. It ignores an invalid annotation. pod is nil for an orphaned pod.
func PhaseOf(pod *corev1.Pod) Phase {
	if pod == nil {
		return Applications
	}
	if i := slices.Index(phaseNames[:Snapshot], pod.Annotations[PhaseAnnotation]); i >= 0 {
		return Phase(i)
	}
	var ownerKind string
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		ownerKind = owner.Kind
	}
	static := pod.Annotations["kubernetes.io/config.source"] == "file"
	switch {
	case pod.Spec.Priority != nil && *pod.Spec.Priority >= systemCriticalPriority:
		return Storage
	case slices.ContainsFunc(pod.Spec.Volumes, needsStorage):
		return Databases
	case ownerKind == "DaemonSet" || static || pod.Namespace == metav1.NamespaceSystem:
		if slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.CSI != nil || v.Ephemeral != nil }) {
			return Databases // The driver must still run for the unmount.
		}
		return Storage
	case ownerKind == "StatefulSet":
		return Databases
	}
	return Applications
}

func needsStorage(v corev1.Volume) bool {
	return v.PersistentVolumeClaim != nil || v.NFS != nil || v.ISCSI != nil
}
