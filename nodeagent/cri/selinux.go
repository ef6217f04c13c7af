package cri

import (
	"context"
	"encoding/json"

	kernel "github.com/opencontainers/selinux/go-selinux"
	internalapi "k8s.io/cri-api/pkg/apis"
)

// SELinuxEnabled reports whether containers get the SELinux labels that they request. containerd silently ignores the
// labels unless enable_selinux is set.
func SELinuxEnabled(ctx context.Context, rt internalapi.RuntimeService) bool {
	if !kernel.GetEnabled() {
		return false
	}
	st, err := rt.Status(ctx, true)
	var config struct{ EnableSelinux bool }
	return err == nil && json.Unmarshal([]byte(st.GetInfo()["config"]), &config) == nil && config.EnableSelinux
}
