package workloads

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	minRestarts = 3
	// maxCrashingRun is the longest run of a container that counts towards a series of crashes.
	maxCrashingRun = time.Hour
	// minStableRun is how long a container must run before its crashes are over. noded resets its backoff then too.
	minStableRun = 10 * time.Minute
	// maxSuspects is how many pods of a workload are decoded to look for crashes.
	maxSuspects = 3
)

// troubledPods summarizes the pods of one workload that are not ready or may be crashing.
type troubledPods struct {
	// These count the pods on the nodes of Cluster.OffNodes and Cluster.DownNodes.
	onOffNodes, onDownNodes int32
	// oldestUnready is nil if all other pods are ready.
	oldestUnready *podtable.Row
	// suspects have restarted repeatedly. The most likely to be crashing is first.
	suspects []*podtable.Row
}

// findTroubledPods groups pods by the key of their workload. It decodes no pod, and allocates nothing for a healthy one.
func findTroubledPods(c Cluster, now time.Time) map[string]troubledPods {
	found := map[string]troubledPods{}
	for _, pod := range c.Pods {
		isSuspect := restarts(pod) >= minRestarts && (!pod.Ready() || now.Sub(pod.ReadyTransitionTime.Time) < 2*maxCrashingRun)
		if pod.Terminal() || pod.Ready() && !isSuspect {
			continue
		}
		key := c.workloadOf(pod)
		if key == "" {
			continue
		}
		t := found[key]
		switch {
		case c.OffNodes.Has(pod.NodeName):
			t.onOffNodes++
		case c.DownNodes.Has(pod.NodeName):
			t.onDownNodes++
		case pod.DeletionTimestamp == nil:
			t.add(pod, isSuspect)
		}
		found[key] = t
	}
	return found
}

func (t *troubledPods) add(pod *podtable.Row, isSuspect bool) {
	if old := t.oldestUnready; !pod.Ready() && (old == nil || cmp.Or(pod.CreationTimestamp.Compare(old.CreationTimestamp.Time), cmp.Compare(pod.Name, old.Name)) < 0) {
		t.oldestUnready = pod
	}
	if !isSuspect {
		return
	}
	t.suspects = append(t.suspects, pod)
	slices.SortFunc(t.suspects, func(a, b *podtable.Row) int {
		return cmp.Or(cmp.Compare(a.ReadyStatus, b.ReadyStatus), cmp.Compare(restarts(b), restarts(a)), cmp.Compare(a.Name, b.Name)) // False sorts first.
	})
	t.suspects = t.suspects[:min(len(t.suspects), maxSuspects)]
}

// restarts returns the highest restart count of a pod's containers.
func restarts(pod *podtable.Row) (count int32) {
	for _, statuses := range [...][]corev1.ContainerStatus{pod.Template.Status.InitContainerStatuses, pod.Template.Status.ContainerStatuses} {
		for i := range statuses {
			count = max(count, statuses[i].RestartCount)
		}
	}
	return count
}

// workloadOf returns the key of a pod's workload, or "" if it belongs to a Job or to another controller.
func (c Cluster) workloadOf(pod *podtable.Row) string {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil || owner.Kind == "Node" { // A Node owns the mirror of a static pod.
		return key(pod.Namespace, kindPod, pod.Name)
	}
	if owner.APIVersion != "apps/v1" {
		return ""
	}
	switch owner.Kind {
	case "StatefulSet":
		return key(pod.Namespace, kindStatefulSet, owner.Name)
	case "DaemonSet":
		return key(pod.Namespace, kindDaemonSet, owner.Name)
	case "ReplicaSet":
		set, err := c.ReplicaSets.ReplicaSets(pod.Namespace).Get(owner.Name)
		if err != nil {
			return "" // It has been deleted.
		}
		if owner := metav1.GetControllerOfNoCopy(set); owner != nil && owner.Kind == "Deployment" {
			return key(pod.Namespace, kindDeployment, owner.Name)
		}
	}
	return ""
}

// crash is the latest exit of a container that keeps restarting.
type crash struct {
	pod, container     string
	restarts, exitCode int32
	outOfMemory        bool
	at                 time.Time
}

// latestCrash decodes the suspects, and returns nil if none of them is crashing.
func (t troubledPods) latestCrash(now time.Time) (latest *crash) {
	for _, row := range t.suspects {
		status := &row.Pod().Status
		for _, s := range slices.Concat(status.InitContainerStatuses, status.ContainerStatuses) {
			exit := s.LastTerminationState.Terminated
			if s.RestartCount < minRestarts || exit == nil {
				continue
			}
			var run time.Duration
			if exit.StartedAt.Unix() > 0 { // A container that cannot be started has no start time.
				run = exit.FinishedAt.Sub(exit.StartedAt.Time)
			}
			isWaiting := s.State.Waiting != nil && s.State.Waiting.Reason == "CrashLoopBackOff"
			isRecent := now.Sub(exit.FinishedAt.Time) < max(minStableRun, 2*run)
			if run < maxCrashingRun && (isWaiting || isRecent) && (latest == nil || exit.FinishedAt.After(latest.at)) {
				latest = &crash{row.Name, s.Name, s.RestartCount, exit.ExitCode, exit.Reason == "OOMKilled", exit.FinishedAt.Time}
			}
		}
	}
	return latest
}

// isStarting reports whether a pod is pulling an image or running an init container, and has not failed so far.
func isStarting(row *podtable.Row) bool {
	if row == nil || row.NodeName == "" || row.Phase != corev1.PodPending || restarts(row) > 0 {
		return false
	}
	status := &row.Pod().Status
	lacksSandbox := slices.ContainsFunc(status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReadyToStartContainers && c.Status == corev1.ConditionFalse
	})
	return !lacksSandbox && !slices.ContainsFunc(slices.Concat(status.InitContainerStatuses, status.ContainerStatuses), func(s corev1.ContainerStatus) bool {
		return s.State.Waiting != nil && s.State.Waiting.Reason != "ContainerCreating" && s.State.Waiting.Reason != "PodInitializing"
	})
}
