package remote

import (
	"regexp"
	"strings"
	"sync"
)

// allowedWaits matches the start of a message that a namespace's user may see. Messages can quote drivers, extenders
// and the objects of other namespaces, so no pattern may match free text. NAME may stand only for a node, an object in
// the same namespace, or a value from such an object.
var allowedWaits = compileAllowlist(`(claim NAME waits for )?`,
	// Scheduler
	`(also on )?\d+ of \d+: (`+strings.Join(nodeRefusals, "|")+`)`,
	`smallest fix: needs ((( and )?(more NAME|room for one more pod))+|the cordon removed|a toleration)( on (1 node|any of \d+ nodes))?`,
	`its binding to NAME to be written, and its volumes to be bound`,
	`a scheduler named NAME|scheduling gate NAME to be removed`,
	`preempted pods to terminate on its nominated node NAME`,
	`a node: there is none|the scheduling queue: the pod fits on node NAME`,
	`pod has unbound immediate PersistentVolumeClaims`,
	`persistentvolumeclaim "NAME" (not found|is being deleted)`,

	// Pods
	`pod NAME (to be deleted|to terminate: it is being deleted|which failed|to be released for scheduling|to be scheduled)`,
	`pod NAME to start(: container NAME(: [A-Z][A-Za-z]+| exited with code \d+))?`,
	`pod NAME to start: (container NAME: CreateContainerConfigError|its last warning is FailedMount: volume "NAME"): `+missingObject,
	`pod NAME to be ready: (readiness gate NAME|container NAME is running, but its readiness or startup probe has not passed)`,
	`\d+ more pods? to be ready|(its deletion waits for )?finalizer NAME`,

	// Deployments, StatefulSets and Jobs
	`the controller to observe its latest generation`,
	`(its rollout )?to be resumed: spec\.(paused|suspend) is set( \(kubectl rollout resume\))?`,
	`(a step that failed and is being retried(: create (pod|claim NAME))?|its pods to be admitted)(: `+exceededQuota+`)?`,
	`its pods to terminate|its stalled rollout to progress|its new replica set to be created`,
	`the pods of its old replica sets to terminate \(strategy Recreate\)`,
	`\d+ pods? of (old )?replica set NAME to be (created|deleted as new pods become available)`,
	`\d+ pods? to be (created|deleted)( manually|: pods are (created|deleted) in order, and NAME is not available)?`,
	`\d+ pods? (with the new template|to be replaced by revision NAME|to keep the old revision)`,
	`PVC NAME to be deleted before pod NAME is created`,
	`its own controller|finished pods to be counted|a backoff of \w+ before the next pod, because pods failed`,
	`(\d+ of \d+ completions|one of its pods to succeed) \(\d+ pods? running, \d+ failed\)`,

	// PVCs
	`pod NAME, which uses it, to be deleted first|a pod that uses it|its binding to be written`,
	`its volume to (grow|be expanded)|its file system to grow, when a pod uses it`,
	`a manually created volume( that matches| of class "NAME")|storage class "NAME", which does not exist: create it`,
	`a pod that the scheduler places|the scheduler to choose a node|the provisioner NAME to create a volume`,
	`volume NAME`, // The rest can name the PVC of another namespace.
	`a volume populator|a supported PVC spec|free space|its data`,
	`node NAME( to provision|, which is (gone|not ready) and has its data)`,

	// Services
	`an address(: (the cluster has no AddressPool|no AddressPool matches its loadBalancerClass))?`,
	`a router|a node|a ready pod`,
)

// missingObject matches a Secret or ConfigMap that a pod names, and that therefore is in its namespace.
const missingObject = `(?i:secret|configmap) "NAME" not found`

// exceededQuota matches the refusal by a ResourceQuota, which belongs to the object's own namespace.
const exceededQuota = `NAME "NAME" is forbidden: exceeded quota: NAME(, (requested|used|limited): NAME=NAME(,NAME=NAME)*)*`

// nodeRefusals lists the reasons that the scheduler's own filters give.
var nodeRefusals = []string{
	`Insufficient NAME|Too many pods|cannot allocate all claims|resourceclaim not available on the node`,
	`node\(s\) didn't match (Pod's (node affinity/selector|required features)|scheduler-enforced node affinity|the requested node name)`,
	`node\(s\) didn't match (pod (anti-)?affinity rules|pod topology spread constraints|PersistentVolume's node affinity)`,
	`node\(s\) didn't (satisfy existing pods anti-affinity rules|have free ports for the requested pod ports)`,
	`node\(s\) (were unschedulable|had untolerated taint\(s\)|had no available (disk|volume zone)|exceed max volume count)`,
	`node\(s\) (didn't find available persistent volumes to bind|did not have enough free storage)`,
}

// allowedDeciders matches the components that a namespace's user may see. It omits the URLs of extenders.
var allowedDeciders = compileAllowlist("",
	`you|scheduler|API server|its pods|see kubectl get pods|resizer of its driver`,
	`(controller|provisioner|node|kubelet on node) NAME|kubelet of (their nodes|the pod's node)`,
	`the owners? of the (finalizers?|gates?|condition)`,
	`Node(Affinity|Name|Ports|ResourcesFit|Unschedulable|VolumeLimits|DeclaredFeatures)|Volume(Binding|Restrictions|Zone)`,
	`DefaultPreemption|DynamicResources|InterPodAffinity|PodTopologySpread|TaintToleration`,
)

// compileAllowlist compiles on first use, because every controld command would otherwise pay for it.
func compileAllowlist(prefix string, patterns ...string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp {
		expression := "^" + prefix + "(" + strings.Join(patterns, "|") + ")"
		allowlist := regexp.MustCompile(strings.ReplaceAll(expression, "NAME", `[\w./-]+`))
		allowlist.Longest()
		return allowlist
	})
}
