package cdi

import (
	"context"
	"encoding/json"

	"k8s.io/apimachinery/pkg/util/version"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Runtime is the subset of the CRI runtime service that is needed to detect CDI support.
type Runtime interface {
	Version(ctx context.Context, apiVersion string) (*runtimeapi.VersionResponse, error)
	Status(ctx context.Context, verbose bool) (*runtimeapi.StatusResponse, error)
}

// supportsCDI reports whether the runtime is known to inject the CDI devices in a container's configuration. The result
// is not cached, because containerd can be upgraded or reconfigured while noded runs.
func supportsCDI(ctx context.Context, rt Runtime) (bool, error) {
	info, err := rt.Version(ctx, "v1")
	if err != nil {
		return false, err
	}
	// containerd 1.7.0 and 1.7.1 have the enable_cdi setting but ignore the CRI field.
	v, parseErr := version.ParseGeneric(info.RuntimeVersion)
	if info.RuntimeName != "containerd" || parseErr != nil || v.LessThan(version.MustParseGeneric("1.7.2")) {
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
	if config.EnableCDI == nil { // the setting is deprecated; once it is removed, CDI is always enabled
		return v.Major() >= 2, nil
	}
	return *config.EnableCDI, nil
}
