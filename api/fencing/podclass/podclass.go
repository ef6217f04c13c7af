// Package podclass decides whether fencing applies to a pod.
//
// A fenced pod stops when its node's lease expires, and is then replaced on another node. A pod is exempt if nothing
// could replace it, if it has opted out, or if a packet filter cannot stop its storage traffic. An exempt pod keeps
// running on a node that is cut off.
package podclass

import (
	"fmt"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
)

// Reason identifies why a pod is exempt.
type Reason string

// The reasons for an exemption.
const (
	StaticPod           Reason = "StaticPod"
	DaemonSet           Reason = "DaemonSet"
	OptedOut            Reason = "OptedOut"
	ToleratesTaint      Reason = "ToleratesOutOfService"
	NoController        Reason = "NoController"
	PinnedToNode        Reason = "PinnedToNode"
	LocalVolume         Reason = "LocalVolume"
	UnfilterableStorage Reason = "UnfilterableStorage"
)

// Class is the decision for one pod. The zero value means that the pod is fenced.
type Class struct {
	Exempt bool
	Reason Reason
	// Message completes the sentence "The pod is exempt because ...".
	Message string
	// Incomplete means that the pod counts as fenced, but that a PVC that could not be resolved may still exempt it.
	Incomplete bool
}

// VolumeLookup returns the PersistentVolume that a PVC is bound to, or nil if it is not known.
type VolumeLookup func(namespace, claim string) *v1.PersistentVolume

// Classify decides whether a pod is fenced. A nil lookup knows no volumes.
func Classify(pod *v1.Pod, lookup VolumeLookup) Class {
	controller := controllerKind(pod)
	_, mirror := pod.Annotations[v1.MirrorPodAnnotationKey]
	switch {
	case mirror || controller == "Node":
		return exempt(StaticPod, "it is a static pod")
	case controller == "DaemonSet":
		return exempt(DaemonSet, "it belongs to a DaemonSet")
	case pod.Annotations[fencing.Annotation] == fencing.Disabled:
		return exempt(OptedOut, "it has the annotation %s=%s", fencing.Annotation, fencing.Disabled)
	case slices.ContainsFunc(pod.Spec.Tolerations, toleratesOutOfService):
		return exempt(ToleratesTaint, "it tolerates the taint %s", v1.TaintNodeOutOfService)
	case controller == "":
		return exempt(NoController, "no controller would recreate it")
	case pinnedPod(pod):
		return exempt(PinnedToNode, "its node selector or affinity allows only one node")
	}
	return classifyVolumes(pod, lookup)
}

// ClaimName returns the name of the PVC behind a pod's volume, or "" if there is none.
func ClaimName(pod *v1.Pod, volume *v1.Volume) string {
	switch {
	case volume.PersistentVolumeClaim != nil:
		return volume.PersistentVolumeClaim.ClaimName
	case volume.Ephemeral != nil:
		return pod.Name + "-" + volume.Name
	}
	return ""
}

func classifyVolumes(pod *v1.Pod, lookup VolumeLookup) Class {
	var class Class
	for i := range pod.Spec.Volumes {
		volume := &pod.Spec.Volumes[i]
		var pv *v1.PersistentVolume
		if claim := ClaimName(pod, volume); claim != "" {
			if lookup != nil {
				pv = lookup(pod.Namespace, claim)
			}
			class.Incomplete = class.Incomplete || pv == nil
		}
		switch {
		case volume.FC != nil || pv != nil && pv.Spec.FC != nil:
			return exempt(UnfilterableStorage, "its volume %q uses Fibre Channel, which no packet filter can stop", volume.Name)
		case pv == nil:
		case usesRDMA(pv.Spec.MountOptions):
			return exempt(UnfilterableStorage, "its volume %q uses RDMA, which no packet filter can stop", volume.Name)
		case volume.Ephemeral == nil && IsLocal(pv, pod.Spec.NodeName): // A replacement gets a new ephemeral volume.
			return exempt(LocalVolume, "its volume %q exists only on one node", volume.Name)
		}
	}
	return class
}

// IsLocal reports whether a PersistentVolume that is in use on the named node cannot be used on any other node.
func IsLocal(pv *v1.PersistentVolume, node string) bool {
	return pv.Spec.Local != nil || pv.Spec.HostPath != nil ||
		pv.Spec.NodeAffinity != nil && selectsOneNode(pv.Spec.NodeAffinity.Required, node)
}

func exempt(reason Reason, format string, args ...any) Class {
	return Class{Exempt: true, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func controllerKind(pod *v1.Pod) string {
	for _, owner := range pod.OwnerReferences {
		if owner.Controller != nil && *owner.Controller {
			return owner.Kind
		}
	}
	return ""
}

// toleratesOutOfService ignores a toleration of all taints, which many charts set with no thought of fencing.
func toleratesOutOfService(t v1.Toleration) bool {
	return t.Key == v1.TaintNodeOutOfService &&
		(t.Effect == "" || t.Effect == v1.TaintEffectNoExecute) &&
		(t.Operator == v1.TolerationOpExists || t.Value == fencing.TaintValue) &&
		(t.TolerationSeconds == nil || *t.TolerationSeconds > 0)
}

func usesRDMA(mountOptions []string) bool {
	for option := range strings.SplitSeq(strings.Join(mountOptions, ","), ",") {
		switch strings.TrimSpace(option) {
		case "rdma", "proto=rdma", "proto=rdma6":
			return true
		}
	}
	return false
}

func pinnedPod(pod *v1.Pod) bool {
	if pod.Spec.NodeSelector[v1.LabelHostname] != "" {
		return true
	}
	affinity := pod.Spec.Affinity
	return affinity != nil && affinity.NodeAffinity != nil &&
		selectsOneNode(affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution, pod.Spec.NodeName)
}

// selectsOneNode reports whether all terms, which are alternatives, name the same single node.
func selectsOneNode(selector *v1.NodeSelector, node string) bool {
	if selector == nil || len(selector.NodeSelectorTerms) == 0 {
		return false
	}
	first := onlyNode(selector.NodeSelectorTerms[0], node)
	return first != "" && !slices.ContainsFunc(selector.NodeSelectorTerms, func(term v1.NodeSelectorTerm) bool {
		return onlyNode(term, node) != first
	})
}

// onlyNode returns the single node that a term allows, or "". CSI drivers have topology keys of their own for a node,
// which are recognized by their last word or by a value that is the node's name.
func onlyNode(term v1.NodeSelectorTerm, node string) string {
	for _, r := range slices.Concat(term.MatchFields, term.MatchExpressions) {
		if r.Operator != v1.NodeSelectorOpIn || len(r.Values) != 1 {
			continue
		}
		switch r.Key[strings.LastIndexByte(r.Key, '/')+1:] {
		case "metadata.name", "hostname", "nodename", "nodeid":
			return r.Values[0]
		case "zone", "region", "rack":
		default:
			if r.Values[0] == node {
				return node
			}
		}
	}
	return ""
}
