package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/testsupport/testlink"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestPreflight_HostNetworkInsideTheServiceCIDR(t *testing.T) {
	testlink.Configure(t, "add 10.96.0.77/24")
	var p Preflight
	if got := p.checkNetworks(); got.Status != health.StatusWarning {
		t.Errorf("with unknown CIDRs: got %s (%v), want a warning", got.Status, got)
	}
	p.Cluster.Networks = networks.Default(networks.IPv4)
	if got := p.checkNetworks(); got.Status != health.StatusFailed || !strings.Contains(got.Message, "test0") {
		t.Errorf("with the cluster's CIDRs: got %s (%v), want a failure that names the interface", got.Status, got)
	}
}

func TestPreflight_NodeIPThatTheHostLacks(t *testing.T) {
	testlink.Configure(t, "add 203.0.113.17/24")
	for nodeIP, want := range map[string]health.Status{"203.0.113.17": health.StatusOK, "203.0.113.18": health.StatusFailed, "": health.StatusWarning} {
		if got := (Preflight{Config: config.Config{NodeIP: nodeIP}}).checkAddress(); got.Status != want {
			t.Errorf("nodeIP %q: got %s (%v), want %s", nodeIP, got.Status, got, want)
		}
	}
}

func TestPreflight_CNIFileOfAnEarlierCluster(t *testing.T) {
	p := Preflight{Config: config.Config{StateDir: t.TempDir(), Network: config.Network{CNIConfDir: t.TempDir()}}}
	path := filepath.Join(p.Config.Network.CNIConfDir, "10-flannel.conf")
	if err := os.WriteFile(path, []byte(`{"type": "flannel"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[string]bool{"auto": true, "none": false} {
		p.Config.Network.Mode = mode
		if got := strings.Join(p.checkLeftovers(t.Context()).Strings(), "\n"); strings.Contains(got, "rm '"+path) != want {
			t.Errorf("mode %s: got %q, want the file named: %v", mode, got, want)
		}
	}
}
