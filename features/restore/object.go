package restore

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
)

type object = unstructured.Unstructured

// The kinds that need special handling in several places, in the form of Ref.Kind.
const (
	kindNamespace   = "Namespace"
	kindClaim       = "PersistentVolumeClaim"
	kindPod         = "Pod"
	kindSecret      = "Secret"
	kindService     = "Service"
	kindJob         = "Job.batch"
	kindStatefulSet = "StatefulSet.apps"
	kindPolicy      = "NetworkPolicy.networking.k8s.io"
	kindAccount     = "ServiceAccount"
	kindConfigMap   = "ConfigMap"
	kindLimitRange  = "LimitRange"
	kindQuota       = "ResourceQuota"
	kindAutoscaler  = "HorizontalPodAutoscaler.autoscaling"
	kindBudget      = "PodDisruptionBudget.policy"
	kindCronJob     = "CronJob.batch"
	kindDaemonSet   = "DaemonSet.apps"
	kindDeployment  = "Deployment.apps"
	kindReplicaSet  = "ReplicaSet.apps"
	kindRevision    = "ControllerRevision.apps"
	kindPodGroup    = "PodGroup.scheduling.k8s.io"

	kindCompositePodGroup     = "CompositePodGroup.scheduling.k8s.io"
	kindReplicationController = "ReplicationController"
)

// Ref identifies an object within the namespace, or the Namespace object itself.
type Ref struct {
	// Kind is KIND for the core API group, and otherwise KIND.GROUP.
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// String returns the form that kubectl accepts, such as deployment.apps/web.
func (r Ref) String() string { return strings.ToLower(r.Kind) + "/" + r.Name }

func (r Ref) compare(other Ref) int {
	return cmp.Or(cmp.Compare(r.Kind, other.Kind), cmp.Compare(r.Name, other.Name))
}

// matches reports whether a pattern of the form KIND[.GROUP][/NAME] selects the object.
func (r Ref) matches(pattern string) bool {
	kind, name, hasName := strings.Cut(pattern, "/")
	withoutGroup, _, _ := strings.Cut(r.Kind, ".")
	return (strings.EqualFold(kind, r.Kind) || strings.EqualFold(kind, withoutGroup)) && (!hasName || name == r.Name)
}

func refOf(o *object) Ref {
	return Ref{Kind: o.GroupVersionKind().GroupKind().String(), Name: o.GetName()}
}

// State is a namespace at one time.
type State struct {
	namespace string
	objects   map[Ref]*object
	byKind    map[string][]*object
	// volumes has the PersistentVolumes that the snapshot's PVCs name. The live state also has those that are reserved for
	// the namespace.
	volumes map[string]*corev1.PersistentVolume
	// trash has the deleted volumes. Only the live state has them, after UseTrash.
	trash *trashapi.Listing
	// records has the import records of an unstarted namespace. Only the saved state has them.
	records map[recordType][]*object
	// exemptedFor describes the workload for which the Namespace got its Pod Security label. Only the saved state has it.
	exemptedFor string
	// unserved has the kinds in the snapshot that the API does not serve, with their API versions.
	unserved map[string]string
	// unreadable has the reason for each object that could not be read. A Ref without a name stands for a whole kind.
	unreadable map[Ref]string
	// poolRanges has the addresses of the AddressPools. Only the live state has them.
	poolRanges []pool.Range
	// serviceRanges has the ranges of the ServiceCIDRs. Only the live state has them.
	serviceRanges []netip.Prefix
	// addressHolders has the Services of all namespaces by their IP addresses and node ports. Only the live state has them.
	addressHolders map[string][]*object
}

func newState(namespace string) *State {
	return &State{
		namespace: namespace, objects: map[Ref]*object{}, volumes: map[string]*corev1.PersistentVolume{},
		unserved: map[string]string{}, unreadable: map[Ref]string{}, addressHolders: map[string][]*object{},
	}
}

func (s *State) sortedRefs() []Ref { return slices.SortedFunc(maps.Keys(s.objects), Ref.compare) }

// dropGenerated removes the objects that the cluster creates from other objects. Only ofKind still returns them.
func (s *State) dropGenerated() {
	s.byKind = map[string][]*object{}
	for _, ref := range s.sortedRefs() {
		s.byKind[ref.Kind] = append(s.byKind[ref.Kind], s.objects[ref])
	}
	maps.DeleteFunc(s.objects, s.isGenerated)
}

// ofKind returns all objects of a kind, sorted by name. The caller must not change the slice.
func (s *State) ofKind(kind string) []*object { return s.byKind[kind] }

// isLeaderLock reports whether a ConfigMap or an Endpoints object serves as a Lease, for an old client-go or for Patroni.
func isLeaderLock(o *object) bool {
	a := o.GetAnnotations()
	return field(o, "data") == nil && (a["control-plane.alpha.kubernetes.io/leader"] != "" || a["leader"] != "" && a["renewTime"] != "")
}

func (s *State) isGenerated(ref Ref, o *object) bool {
	owner := metav1.GetControllerOfNoCopy(o)
	if slices.Contains(transientKinds, ref.Kind) {
		return true
	}
	if owner != nil && owner.APIVersion == "v1" && owner.Kind == kindPod {
		// Nothing creates the ConfigMaps and Services again that belong to a pod without a controller, as Spark's do.
		pod := s.objects[Ref{kindPod, owner.Name}]
		if ref.Kind == kindClaim || ref.Kind == "ResourceClaim.resource.k8s.io" || pod == nil || metav1.GetControllerOfNoCopy(pod) != nil {
			return true
		}
	}
	isAPIService := s.namespace == metav1.NamespaceDefault && ref.Name == "kubernetes"
	switch ref.Kind {
	case kindPod, kindJob, kindReplicaSet, kindRevision, kindPodGroup, kindCompositePodGroup:
		return owner != nil
	case "EndpointSlice.discovery.k8s.io":
		return owner != nil || isAPIService
	case kindService:
		return isAPIService
	case "Endpoints":
		service := s.objects[Ref{kindService, ref.Name}]
		return isAPIService || isLeaderLock(o) || service != nil && field(service, "spec", "selector") != nil
	case kindConfigMap:
		return isLeaderLock(o) || ref.Name == rootCAName || s.namespace == metav1.NamespaceSystem && ref.Name == "controld-clock"
	case kindSecret: // Join tokens and application records have their own commands.
		return s.namespace == metav1.NamespaceSystem &&
			slices.Contains([]string{string(corev1.SecretTypeBootstrapToken), "tripod.dev/application"}, text(o, "type"))
	}
	return false
}

// field returns the value at a path without copying it, or nil.
func field(o *object, path ...string) any {
	value, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	return value
}

// text returns the string at a path, or "".
func text(o *object, path ...string) string {
	value, _ := field(o, path...).(string)
	return value
}

// texts returns the list of strings at a path, or nil.
func texts(o *object, path ...string) []string {
	values, _, _ := unstructured.NestedStringSlice(o.Object, path...)
	return values
}

// number returns the integer at a path, or 0.
func number(o *object, path ...string) int64 {
	value, _ := field(o, path...).(int64)
	return value
}

// section returns the map at a path without copying it, or nil.
func section(o *object, path ...string) map[string]any {
	value, _ := field(o, path...).(map[string]any)
	return value
}

// items returns the maps in the list at a path without copying them.
func items(o *object, path ...string) []map[string]any {
	list, _ := field(o, path...).([]any)
	var found []map[string]any
	for _, item := range list {
		if m, ok := item.(map[string]any); ok {
			found = append(found, m)
		}
	}
	return found
}

func deleteKeys(m map[string]any, keys ...string) {
	for _, key := range keys {
		delete(m, key)
	}
}
