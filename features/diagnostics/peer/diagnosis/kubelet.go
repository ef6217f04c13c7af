package diagnosis

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var errKubelet = errors.New("the node runs kubelet")

// inspectNode tells kubelet from an earlier noded, neither of which has doctor's routes.
func inspectNode(ctx context.Context, target hostapi.Target) (doctor.Inspection, error) {
	result, err := hostapi.Call(ctx, target, doctor.InspectNodeRoute, hostapi.None{})
	if errors.Is(err, hostapi.ErrUnsupported) && runsKubelet(ctx, target) {
		err = errKubelet
	}
	return result, err
}

// runsKubelet relies on the verbose health page, where kubelet lists its checks. The releases of noded that lack doctor
// answer only "ok".
func runsKubelet(ctx context.Context, target hostapi.Target) bool {
	route := doctor.InspectNodeRoute
	route.Method, route.Path = http.MethodGet, "/healthz"
	response, err := hostapi.Open(ctx, target, route, hostapi.None{}, func(r *http.Request) { r.URL.RawQuery = "verbose" })
	if err != nil {
		return false
	}
	defer response.Body.Close()
	page, err := io.ReadAll(io.LimitReader(response.Body, maxTextBytes))
	return err == nil && bytes.Contains(page, []byte("[+]syncloop"))
}
