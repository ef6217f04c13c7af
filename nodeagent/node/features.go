package node

import (
	"cmp"
	"slices"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// DeclaredFeatures are those that a node must declare for the API and the scheduler to
// let pods use them, in their order. Resizing containers that are not init containers
// needs none. TripodNodeReport tells other nodes that this noded keeps its report for
// load balancers up to date (announce/pool).
func DeclaredFeatures() []string {
	return []string{"InPlacePodLevelResourcesVerticalScaling", "InPlacePodVerticalScalingInitContainers", "RestartAllContainersOnContainerExits", "TripodNodeReport"}
}

// abilities fills in what the runtime says that it can.
func abilities(st *runtimeapi.StatusResponse, s *v1.NodeStatus) {
	groups := st.GetFeatures().GetSupplementalGroupsPolicy()
	s.Features = &v1.NodeFeatures{SupplementalGroupsPolicy: &groups}
	s.RuntimeHandlers = nil
	for _, h := range st.RuntimeHandlers {
		rro, userns := h.GetFeatures().GetRecursiveReadOnlyMounts(), h.GetFeatures().GetUserNamespaces()
		s.RuntimeHandlers = append(s.RuntimeHandlers, v1.NodeRuntimeHandler{Name: h.Name, Features: &v1.NodeRuntimeHandlerFeatures{RecursiveReadOnlyMounts: &rro, UserNamespaces: &userns}})
	}
	slices.SortFunc(s.RuntimeHandlers, func(a, b v1.NodeRuntimeHandler) int { return cmp.Compare(a.Name, b.Name) })
}
