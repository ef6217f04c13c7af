package node

import (
	"cmp"
	"crypto/mldsa"
	"slices"
	"sync"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// DeclaredFeatures returns the sorted features that a node must declare before the API server and the scheduler let
// pods use them. Resizing regular containers needs no declaration. TripodNodeReport signals to other nodes that this
// noded keeps its load balancer report up to date (api/pool).
//
// ExtendWebSocketsToKubelet is left out on purpose. controld translates WebSockets itself, so that it can report a
// stream that breaks (controlplane/apiserver/internal/nodestream).
func DeclaredFeatures() []string {
	features := []string{
		"DRANodeAllocatableResources",
		"DRAOptionalNodeOperations",
		"InPlacePodLevelResourcesVerticalScaling",
		"InPlacePodVerticalScalingInitContainers",
		"InPlacePodVerticalScalingMemoryBackedVolumes",
		"RestartAllContainersOnContainerExits",
		"TripodNodeReport",
	}
	if supportsMLDSA() {
		features = append(features, "PodCertificateMLDSA")
		slices.Sort(features)
	}
	return features
}

// supportsMLDSA reports whether this build can generate ML-DSA keys. Version 1.0.0 of Go's FIPS module cannot.
var supportsMLDSA = sync.OnceValue(func() bool {
	_, err := mldsa.GenerateKey(mldsa.MLDSA44())
	return err == nil
})

// setRuntimeFeatures copies the runtime's features and handlers into the node status.
func setRuntimeFeatures(st *runtimeapi.StatusResponse, s *v1.NodeStatus) {
	groups := st.GetFeatures().GetSupplementalGroupsPolicy()
	s.Features = &v1.NodeFeatures{SupplementalGroupsPolicy: &groups}
	s.RuntimeHandlers = nil
	for _, h := range st.RuntimeHandlers {
		rro, userns := h.GetFeatures().GetRecursiveReadOnlyMounts(), h.GetFeatures().GetUserNamespaces()
		s.RuntimeHandlers = append(s.RuntimeHandlers, v1.NodeRuntimeHandler{Name: h.Name, Features: &v1.NodeRuntimeHandlerFeatures{RecursiveReadOnlyMounts: &rro, UserNamespaces: &userns}})
	}
	slices.SortFunc(s.RuntimeHandlers, func(a, b v1.NodeRuntimeHandler) int { return cmp.Compare(a.Name, b.Name) })
}
