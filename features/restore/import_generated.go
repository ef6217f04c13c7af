package restore

import (
	"slices"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// creatorKinds lists, for a kind, the built-in kinds whose controllers create its objects.
var creatorKinds = map[string][]string{
	kindPod:               {kindReplicaSet, kindReplicationController, kindStatefulSet, kindDaemonSet, kindJob},
	kindReplicaSet:        {kindDeployment},
	kindJob:               {kindCronJob},
	kindRevision:          {kindStatefulSet, kindDaemonSet},
	kindPodGroup:          {kindJob},
	kindCompositePodGroup: {kindJob},
	kindResourceClaim:     {kindPod, kindPodGroup},
}

// controllerOf returns the controller of a namespaced object. Its kind is empty if there is none.
func controllerOf(o *object) Ref {
	owner := metav1.GetControllerOfNoCopy(o)
	if owner == nil {
		return Ref{}
	}
	return Ref{schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).GroupKind().String(), owner.Name}
}

// setGeneratedAside leaves in the state's objects what an import can copy. A restore takes every object with a
// controller for a generated one, but an import must not lose an object whose owner does not create it.
func (old oldCluster) setGeneratedAside(s *State) {
	s.dropGenerated()
	for kind, objects := range s.byKind {
		for _, o := range objects {
			switch {
			case slices.Contains(infrastructureKinds, kind):
				delete(s.objects, refOf(o))
			case s.objects[refOf(o)] == nil && !old.isRecreated(o) && old.hasPassiveOwner(o), field(o, "binaryData") != nil:
				s.objects[refOf(o)] = o
			}
		}
	}
}

// hasPassiveOwner reports whether an object's controller is of a built-in kind that merely owns it. The objects of a
// generated pod are not among those, because they disappear with it.
func (old oldCluster) hasPassiveOwner(o *object) bool {
	owner := controllerOf(o)
	_, group, _ := strings.Cut(owner.Kind, ".")
	if owner.Kind == kindPod && refOf(o).Kind != kindClaim {
		pod := old.find(objectKey{o.GetNamespace(), owner})
		return pod != nil && controllerOf(pod).Kind == ""
	}
	return owner.Kind != "" && isKubernetesGroup(group) && !isStaticPod(o)
}

func isStaticPod(o *object) bool { return refOf(o).Kind == kindPod && controllerOf(o).Kind == kindNode }

// isRecreated reports whether Kubernetes itself creates an object from others.
func (old oldCluster) isRecreated(o *object) bool {
	ref, owner := refOf(o), controllerOf(o)
	switch {
	case slices.Contains(creatorKinds[ref.Kind], owner.Kind), ref == Ref{kindConfigMap, "kube-root-ca.crt"}:
		return true
	case o.GetNamespace() == metav1.NamespaceDefault && ref.Name == "kubernetes":
		return slices.Contains([]string{kindService, "Endpoints", kindEndpointSlice}, ref.Kind)
	case ref.Kind == kindEndpointSlice:
		return owner.Kind != "" && strings.HasSuffix(o.GetLabels()[discoveryv1.LabelManagedBy], "-controller.k8s.io")
	case ref.Kind == "Endpoints":
		service := old.find(objectKey{o.GetNamespace(), Ref{kindService, ref.Name}})
		return service != nil && field(service, "spec", "selector") != nil
	case ref.Kind == kindClaim && owner.Kind == kindPod:
		pod := old.find(objectKey{o.GetNamespace(), owner})
		return pod != nil && slices.ContainsFunc(items(pod, "spec", "volumes"), func(volume map[string]any) bool {
			return volume["ephemeral"] != nil && ref.Name == owner.Name+"-"+text(&object{Object: volume}, "name")
		})
	}
	return false
}

// explainGenerated gives the reason for an object that setGeneratedAside has removed.
func (old oldCluster) explainGenerated(entry *LeftOutObject) {
	o := entry.saved
	switch owner := controllerOf(o); {
	case slices.Contains(infrastructureKinds, entry.Kind):
		entry.omitAsRoutine(noteInfrastructure)
	case old.isRecreated(o):
		entry.omitAsRoutine("Kubernetes generates it from other objects")
	case isStaticPod(o) && o.GetNamespace() == metav1.NamespaceSystem && o.GetLabels()["tier"] == "control-plane":
		entry.omit("Tripod has " + controlPlane + " built in")
	case isStaticPod(o) && replacementByImage(o) != "":
		entry.omit("Tripod has " + replacementByImage(o) + " built in")
	case isStaticPod(o):
		entry.cancel("it is a static pod: copy its manifest from host %s if it should run here", owner.Name)
	case owner.Kind == kindPod && isCustomResource(o):
		entry.omitAsRoutine("it describes a pod, and disappears with it")
	case owner.Kind == kindPod:
		entry.omit("it belongs to a pod, and disappears with it")
	case owner.Kind != "":
		entry.omit("the operator of its controller, a " + owner.Kind + ", is expected to create it")
	case isLeaderLock(o):
		entry.omit("it is the lock of a leader election")
	case text(o, "type") == "tripod.dev/application":
		entry.cancel("it is the record of an application: install that application here to manage its objects again")
	default:
		entry.omit("Tripod has " + controlPlane + " built in")
	}
}
