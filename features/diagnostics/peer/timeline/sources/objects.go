package sources

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// NodeHandler records nodes that join, fail, return, reboot, are fenced or are deleted.
func NodeHandler(recorder *timeline.Recorder) cache.ResourceEventHandler {
	record := func(object any, verb string) {
		if node, ok := object.(*corev1.Node); ok {
			recorder.Add(timeline.Entry{Kind: timeline.KindNode, Object: "node " + node.Name, Message: "The node was " + verb, Key: string(node.UID) + "/" + verb})
		}
	}
	return cache.ResourceEventHandlerDetailedFuncs{
		AddFunc: func(object any, inInitialList bool) {
			if !inInitialList {
				record(object, "registered")
			}
		},
		UpdateFunc: func(before, after any) { recorder.Add(nodeEntries(before.(*corev1.Node), after.(*corev1.Node))...) },
		DeleteFunc: func(object any) {
			if tombstone, ok := object.(cache.DeletedFinalStateUnknown); ok {
				object = tombstone.Obj
			}
			record(object, "deleted")
		},
	}
}

func nodeEntries(before, after *corev1.Node) []timeline.Entry {
	var entries []timeline.Entry
	add := func(kind timeline.Kind, warning bool, message string) {
		key := fmt.Sprintf("%s/%s/%d", after.UID, after.ResourceVersion, len(entries))
		entries = append(entries, timeline.Entry{Kind: kind, Warning: warning, Object: "node " + after.Name, Message: message, Key: key})
	}
	if boot := before.Status.NodeInfo.BootID; boot != "" && boot != after.Status.NodeInfo.BootID {
		add(timeline.KindNode, false, "The host rebooted")
		// A restore brings back an old boot ID, and the node then reports the same boot again.
		entries[0].Key = after.Name + "/" + after.Status.NodeInfo.BootID
	}
	switch ready := kubenode.ReadyCondition(after); {
	case ready.Status == kubenode.ReadyCondition(before).Status:
	case ready.Status == corev1.ConditionTrue:
		add(timeline.KindNode, false, "The node became Ready")
	case machine.OffOnPurpose(after):
		add(timeline.KindPower, false, "The host was switched off")
	case ready.Status == corev1.ConditionFalse:
		add(timeline.KindNode, true, withDetail("The node became NotReady", ready.Reason))
	default:
		add(timeline.KindNode, true, withDetail("The node was lost", ready.Reason))
	}
	switch fenced := fencednode.Tainted(after); {
	case fenced == fencednode.Tainted(before):
	case fenced:
		add(timeline.KindFencing, true, "The node was fenced")
	default:
		add(timeline.KindFencing, false, "The node is no longer fenced")
	}
	return entries
}

// PodHandler records evictions, OOM kills, failed exits and deletions. It needs an informer of rows.
func PodHandler(record RecordFunc) cache.ResourceEventHandler {
	return cache.ResourceEventHandlerFuncs{
		UpdateFunc: func(before, after any) {
			old, pod := before.(*podtable.Row), after.(*podtable.Row)
			if old.UID != pod.UID { // The informer has listed again, and missed a deletion.
				record(old, deletionEntry(old))
			}
			record(pod, rowEntries(old, pod)...)
		},
		DeleteFunc: func(object any) {
			if tombstone, ok := object.(cache.DeletedFinalStateUnknown); ok {
				object = tombstone.Obj
			}
			if pod, ok := object.(*podtable.Row); ok {
				record(pod, deletionEntry(pod))
			}
		},
	}
}

// rowEntries runs for every pod update, and decodes the pods only if there may be something to record.
func rowEntries(before, after *podtable.Row) []timeline.Entry {
	if reason, _ := evictionReason(after.Template); reason == "" && !mayHaveNewExit(before, after) {
		return nil
	}
	return podEntries(before.Pod(), after.Pod())
}

func podEntries(before, after *corev1.Pod) []timeline.Entry {
	var entries []timeline.Entry
	add := func(kind timeline.Kind, warning bool, key, message string) {
		entries = append(entries, podEntry(after, kind, warning, key, message))
	}
	if reason, detail := evictionReason(after); reason != "" {
		if earlier, _ := evictionReason(before); earlier == "" {
			message := fmt.Sprintf("The pod was evicted from %s (%s)", after.Spec.NodeName, reason)
			add(timeline.KindEviction, reason != "EvictionByEvictionAPI", "", withDetail(message, detail))
		}
	}
	for _, kill := range oomKills(after) {
		if !slices.Contains(oomKills(before), kill) {
			message := fmt.Sprintf("Container %s was OOM-killed on %s", kill.container, after.Spec.NodeName)
			add(timeline.KindOOM, true, fmt.Sprintf("/%s/%d", kill.container, kill.finished), message+describeMemoryLimit(after, kill.container))
		}
	}
	return append(entries, exitEntries(before, after)...)
}

func evictionReason(pod *corev1.Pod) (reason, detail string) {
	for i := range pod.Status.Conditions {
		if c := &pod.Status.Conditions[i]; c.Type == corev1.DisruptionTarget && c.Status == corev1.ConditionTrue {
			return c.Reason, evictionCause(c.Message)
		}
	}
	if pod.Status.Reason == "Evicted" { // A pod that exceeds its own storage limit gets no condition.
		return pod.Status.Reason, evictionCause(pod.Status.Message)
	}
	return "", ""
}

// evictionCause classifies noded's eviction message. The message itself is not kept, because the timeline outlives any
// Secret that it might quote.
func evictionCause(message string) string {
	for _, resource := range []string{"memory", "ephemeral-storage", "inodes", "pids"} {
		if strings.Contains(message, "low on resource: "+resource) {
			return "the node was low on " + resource
		}
	}
	if strings.Contains(message, "exceed") && strings.Contains(message, "limit") {
		return "it exceeded a storage limit"
	}
	return ""
}

const oomReason = "OOMKilled"

type oomKill struct {
	container string
	finished  int64 // Unix seconds
}

func oomKills(pod *corev1.Pod) []oomKill {
	var kills []oomKill
	for _, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses, pod.Status.EphemeralContainerStatuses} {
		for i := range statuses {
			s := &statuses[i]
			for _, end := range []*corev1.ContainerStateTerminated{s.LastTerminationState.Terminated, s.State.Terminated} {
				if end != nil && end.Reason == oomReason {
					kills = append(kills, oomKill{s.Name, end.FinishedAt.Unix()})
				}
			}
		}
	}
	return slices.Compact(kills)
}

func describeMemoryLimit(pod *corev1.Pod, container string) string {
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if limit, ok := c.Resources.Limits[corev1.ResourceMemory]; ok && c.Name == container {
			return " (memory limit " + limit.String() + ")"
		}
	}
	return ""
}

func withDetail(message, detail string) string {
	if strings.TrimSpace(detail) == "" {
		return message
	}
	return message + ": " + detail
}
