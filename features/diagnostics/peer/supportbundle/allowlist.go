package supportbundle

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// summary describes one file of object summaries.
type summary struct {
	name string
	// storedAs is the resource's name in the store's keys, if that differs from name.
	storedAs string
	// fields lists the dotted paths to keep besides metadataFields, separated by spaces. A path passes through lists,
	// and keeps everything below its end.
	fields string
	// include, if set, selects the objects.
	include func(runtime.Object) bool
}

// under returns the paths of the given fields below each of the given parents.
func under(parents, fields string) string {
	var paths strings.Builder
	for parent := range strings.FieldsSeq(parents) {
		for field := range strings.FieldsSeq(fields) {
			paths.WriteString(" " + parent + "." + field + " ")
		}
	}
	return paths.String()
}

var (
	// Annotations are left out, because kubectl copies whole objects into them.
	metadataFields = under("metadata", "namespace name uid labels generation creationTimestamp deletionTimestamp finalizers ownerReferences.kind ownerReferences.name")

	// The message of a terminated container is left out, because the container writes it.
	podFields = under("spec", "nodeName nodeSelector affinity tolerations topologySpreadConstraints schedulerName priorityClassName runtimeClassName "+
		"serviceAccountName hostNetwork restartPolicy resources volumes.name volumes.persistentVolumeClaim") +
		under("spec.initContainers spec.containers", "name image resources ports env.name") +
		under("status", "phase reason message conditions podIPs qosClass startTime nominatedNodeName") +
		under("status.initContainerStatuses status.containerStatuses", "name ready restartCount containerID imageID state.running state.waiting"+
			under("state.terminated lastState.terminated", "reason exitCode signal startedAt finishedAt"))

	workloadFields = "status" + under("spec", "replicas selector paused suspend strategy updateStrategy completions parallelism template.spec.containers.image")
	webhookFields  = under("webhooks", "name rules failurePolicy timeoutSeconds namespaceSelector objectSelector clientConfig.service.namespace clientConfig.service.name")
)

const eventsSummary = "events"

// summaries is ordered by importance, because the earlier files get more of the available space.
var summaries = []summary{
	{name: "nodes", storedAs: "minions", fields: under("spec", "podCIDRs taints unschedulable") + under("status", "addresses capacity allocatable conditions nodeInfo")},
	{name: "pods-not-ready", storedAs: "pods", fields: podFields, include: isUnreadyPod},
	{name: eventsSummary, fields: "type reason message count series firstTimestamp lastTimestamp eventTime source reportingComponent" + under("involvedObject", "kind namespace name")},
	{name: "namespaces", fields: "status"},
	{name: "deployments", fields: workloadFields},
	{name: "statefulsets", fields: workloadFields},
	{name: "daemonsets", fields: workloadFields},
	{name: "jobs", fields: workloadFields},
	{name: "cronjobs", fields: "status spec.schedule spec.timeZone spec.suspend"},
	{name: "horizontalpodautoscalers", fields: "status spec.scaleTargetRef spec.minReplicas spec.maxReplicas"},
	{name: "poddisruptionbudgets", fields: "spec status"},
	{name: "resourcequotas", fields: "status"},
	{name: "services", storedAs: "services/specs", fields: "spec status"},
	{name: "networkpolicies", fields: "spec"},
	{name: "clusternetworkpolicies", storedAs: "policy.networking.k8s.io/clusternetworkpolicies", fields: "spec status"},
	{name: "addresspools", storedAs: "network.tripod.dev/addresspools", fields: "spec status"},
	{name: "machines", storedAs: "tripod.dev/machines", fields: under("status", "method power reason problem problemSince")},
	{name: "persistentvolumeclaims", fields: "status" + under("spec", "accessModes resources storageClassName volumeMode volumeName")},
	{name: "persistentvolumes", fields: "status" + under("spec", "accessModes capacity claimRef csi.driver nodeAffinity persistentVolumeReclaimPolicy storageClassName volumeMode")},
	{name: "storageclasses", fields: "provisioner reclaimPolicy volumeBindingMode allowVolumeExpansion"},
	{name: "volumeattachments", fields: under("spec", "attacher nodeName source.persistentVolumeName") + under("status", "attached attachError detachError")},
	{name: "validatingwebhookconfigurations", fields: webhookFields},
	{name: "mutatingwebhookconfigurations", fields: webhookFields},
	{name: "apiservices", storedAs: "apiregistration.k8s.io/apiservices", fields: "spec.service status"},
	{name: "customresourcedefinitions", storedAs: "apiextensions.k8s.io/customresourcedefinitions", fields: "status.conditions status.storedVersions"},
	{name: "certificatesigningrequests", fields: "spec.signerName spec.username status.conditions"},
	{name: "leases", fields: "spec"},
	{name: "secrets", fields: "type"},
	{name: "configmaps"},
	{name: "pods", fields: podFields},
	{name: "replicasets", fields: workloadFields},
	{name: "endpointslices", fields: "addressType ports" + under("endpoints", "addresses conditions nodeName targetRef.name")},
}

func isUnreadyPod(object runtime.Object) bool {
	pod, ok := object.(*corev1.Pod)
	return ok && pod.Status.Phase != corev1.PodSucceeded && !slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// fieldTree is a parsed list of paths. An empty tree keeps the whole value.
type fieldTree map[string]fieldTree

func parseFields(paths string) fieldTree {
	root := fieldTree{}
	for path := range strings.FieldsSeq(paths) {
		tree := root
		for field := range strings.SplitSeq(path, ".") {
			if tree[field] == nil {
				tree[field] = fieldTree{}
			}
			tree = tree[field]
		}
	}
	return root
}

// selectFrom returns the listed fields of an unstructured value.
func (t fieldTree) selectFrom(value any) any {
	if len(t) == 0 {
		return value
	}
	if list, ok := value.([]any); ok {
		selected := make([]any, len(list))
		for i, item := range list {
			selected[i] = t.selectFrom(item)
		}
		return selected
	}
	object, _ := value.(map[string]any)
	selected := map[string]any{}
	for field, tree := range t {
		if object[field] != nil {
			selected[field] = tree.selectFrom(object[field])
		}
	}
	return selected
}
