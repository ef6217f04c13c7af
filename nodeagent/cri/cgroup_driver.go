package cri

import (
	"context"
	"encoding/json"
	"strings"

	internalapi "k8s.io/cri-api/pkg/apis"
)

// CgroupDriver returns the cgroup driver of the runtime's default handler: "systemd", "cgroupfs", or "" if it is
// unknown.
func CgroupDriver(ctx context.Context, rt internalapi.RuntimeService) string {
	if c, err := rt.RuntimeConfig(ctx); err == nil && c.GetLinux() != nil {
		return strings.ToLower(c.Linux.CgroupDriver.String())
	}
	// containerd before 2.0 reports the driver only in the configuration in its verbose status.
	st, err := rt.Status(ctx, true)
	var config struct {
		Containerd struct {
			DefaultRuntimeName string
			Runtimes           map[string]struct {
				RuntimeType string
				Options     struct{ SystemdCgroup bool }
			}
		}
	}
	if err != nil || json.Unmarshal([]byte(st.GetInfo()["config"]), &config) != nil {
		return ""
	}
	switch r := config.Containerd.Runtimes[config.Containerd.DefaultRuntimeName]; {
	case r.RuntimeType != "io.containerd.runc.v2":
		return ""
	case r.Options.SystemdCgroup:
		return "systemd"
	}
	return "cgroupfs"
}
