package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/types"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/nodeagent/dra"
)

// newDRAManager creates the Dynamic Resource Allocation (DRA) manager, which prepares the devices of ResourceClaims.
// DRA drivers use the same plugin registry as CSI drivers.
func (d *daemon) newDRAManager(reg prometheus.Registerer) (*dra.Claims, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return nil, fmt.Errorf("resource claims: %w", err)
	}
	claims, err := dra.New(dra.Config{Node: d.node.Name, Client: d.node.Kube, Dir: filepath.Join(d.node.Config().StateDir, dra.Folder), Boot: strings.TrimSpace(string(boot)),
		Changed: func(uid types.UID) { d.agent.PodChanged(uid) }, Log: d.node.Log, Registerer: reg})
	if err != nil {
		return nil, err
	}
	d.csi.plugins.Handle(registration.DRAPlugin, claims.Drivers)
	return claims, nil
}
