package apiserver

import (
	"context"
	"fmt"

	"k8s.io/apiserver/pkg/admission"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/internal/release"
)

// This file keeps a noded that cannot run beside this release out of the cluster. Its Node is the first request in
// which a joining noded names its version, and `noded join` shows why that request is refused.

// nodeFloorValidator is a validating admission plugin.
type nodeFloorValidator struct{}

// Handles implements admission.Interface.
func (nodeFloorValidator) Handles(operation admission.Operation) bool {
	return operation == admission.Create
}

// Validate implements admission.ValidationInterface.
func (nodeFloorValidator) Validate(_ context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	node, isNode := a.GetObject().(*core.Node)
	if !isNode || !release.IsBelowFloor(node.Status.NodeInfo.KubeletVersion) {
		return nil
	}
	return admission.NewForbidden(a, fmt.Errorf("noded %s is too old for this cluster: upgrade to %s first, "+
		"or purge it and install the version that `controld status` shows on the peers", node.Status.NodeInfo.KubeletVersion, release.Floor))
}
