package diagnosis

import (
	"context"
	"errors"

	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var errKubelet = errors.New("the node runs kubelet")

// inspectNode returns errKubelet for a node that lacks doctor's routes.
func inspectNode(ctx context.Context, target hostapi.Target) (doctor.Inspection, error) {
	result, err := hostapi.Call(ctx, target, doctor.InspectNodeRoute, hostapi.None{})
	if errors.Is(err, hostapi.ErrUnsupported) {
		err = errKubelet
	}
	return result, err
}
