package cdi

import (
	"context"
	"encoding/json"

	"k8s.io/apimachinery/pkg/util/version"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Runtime is what is asked of the container runtime.
type Runtime interface {
	Version(ctx context.Context, apiVersion string) (*runtimeapi.VersionResponse, error)
	Status(ctx context.Context, verbose bool) (*runtimeapi.StatusResponse, error)
}

// doesCDI says whether the runtime is known to act on the CDI devices of a container's
// configuration. It is asked each time: containerd is upgraded and set anew while noded runs.
func doesCDI(ctx context.Context, rt Runtime) (bool, error) {
	told, err := rt.Version(ctx, "v1")
	if err != nil {
		return false, err
	}
	// 1.7.0 and 1.7.1 have the setting, and do not look at CRI's field.
	v, unread := version.ParseGeneric(told.RuntimeVersion)
	if told.RuntimeName != "containerd" || unread != nil || v.LessThan(version.MustParseGeneric("1.7.2")) {
		return false, nil
	}
	st, err := rt.Status(ctx, true)
	if err != nil {
		return false, err
	}
	var config struct{ EnableCDI *bool }
	if json.Unmarshal([]byte(st.Info["config"]), &config) != nil {
		return false, nil
	}
	if config.EnableCDI == nil { // the setting is on its way out, and CDI stays
		return v.Major() >= 2, nil
	}
	return *config.EnableCDI, nil
}
