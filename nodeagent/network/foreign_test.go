package network

import (
	"os"
	"path/filepath"
	"testing"
)

// These are CNI configurations as the respective programs write them.
const (
	nerdctlConfig = `{"cniVersion": "1.0.0", "name": "bridge", "nerdctlID": "17f29b073143d8cd97b5bbe492bdeffec1c5fee55cc1fe2112c8b9335f8b6121",
	 "nerdctlLabels": {"nerdctl/default-network": "true"}, "plugins": [
	 {"type": "bridge", "bridge": "nerdctl0", "isGateway": true, "ipMasq": true, "hairpinMode": true,
	  "ipam": {"ranges": [[{"gateway": "10.4.0.1", "subnet": "10.4.0.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}], "type": "host-local"}},
	 {"type": "portmap", "capabilities": {"portMappings": true}}, {"type": "firewall", "ingressPolicy": "same-bridge"}, {"type": "tuning"}]}`
	podmanConfig = `{"args": {"podman_labels": {}}, "cniVersion": "0.4.0", "name": "shop", "plugins": [
	 {"type": "bridge", "bridge": "cni-podman1", "isGateway": true, "ipMasq": true, "hairpinMode": true,
	  "ipam": {"type": "host-local", "routes": [{"dst": "0.0.0.0/0"}], "ranges": [[{"subnet": "10.89.0.0/24", "gateway": "10.89.0.1"}]]}},
	 {"type": "portmap", "capabilities": {"portMappings": true}}, {"type": "firewall"}, {"type": "tuning"}]}`
	loopbackConfig = `{"cniVersion": "0.3.1", "name": "lo", "type": "loopback"}`
	flannelConfig  = `{"name": "cbr0", "cniVersion": "0.3.1", "plugins": [{"type": "flannel", "delegate": {"hairpinMode": true, "isDefaultGateway": true}},
	 {"type": "portmap", "capabilities": {"portMappings": true}}]}`
	multusOverBuiltIn = `{"cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus", "kubeconfig": "/etc/cni/net.d/multus.d/multus.kubeconfig",
	 "delegates": [{"cniVersion": "0.4.0", "name": "tripod", "plugins": [{"type": "bridge", "bridge": "cni0"}]}]}`
	multusOverBuiltInFile = `{"cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus-shim", "clusterNetwork": "/host/etc/cni/net.d/10-tripod.conflist"}`
	multusOverFlannel     = `{"cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus", "delegates": [` + flannelConfig + `]}`
	customBridgeConfig    = `{"cniVersion": "0.3.1", "name": "bridge", "type": "bridge", "bridge": "cnio0", "ipam": {"type": "host-local", "subnet": "10.200.0.0/24"}}`
)

func TestFindThirdPartyCNIConfig_DetectsOnlyPodNetworks(t *testing.T) {
	for _, tc := range []struct {
		file, text string
		foreign    bool // the file replaces the built-in network
	}{
		{cniFile, `{}`, false},
		{"nerdctl-bridge.conflist", nerdctlConfig, false},
		{"nerdctl-shop.conflist", nerdctlConfig, false},
		{"renamed.conflist", nerdctlConfig, false},
		{"87-podman-bridge.conflist", podmanConfig, false},
		{"shop.conflist", podmanConfig, false},
		{"99-loopback.conf", loopbackConfig, false},
		{"YYY-istio-cni.conf", `{"cniVersion": "0.3.1", "name": "istio-cni", "type": "istio-cni"}`, false},
		{"02-istio-cni.conflist", `{"name": "tripod", "plugins": [{"type": "bridge", "bridge": "cni0"}, {"type": "istio-cni"}]}`, false},
		{"backup.conflist", `{"name": "tripod", "plugins": [{"type": "bridge", "bridge": "cni0"}, {"type": "portmap"}]}`, false},
		{"kubeconfig.json", `{"apiVersion": "v1", "kind": "Config"}`, false},
		{"00-multus.conf", multusOverBuiltIn, false},
		{"00-multus.conf", multusOverBuiltInFile, false},
		{"00-multus.conf", multusOverFlannel, true},
		{"10-flannel.conflist", flannelConfig, true},
		{"10-weave.conflist", flannelConfig, true}, // sorts after ours, and is used once ours is removed
		{"10-bridge.conf", customBridgeConfig, true},
		{"05-cilium.conflist", ``, true}, // being written
		{"README", `x`, false},
		{".10-tripod.conflist.123", `{}`, false},
		{"10-flannel.conflist.cilium_bak", flannelConfig, false},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, tc.file), []byte(tc.text), 0o600); err != nil {
			t.Fatal(err)
		}
		want := ""
		if tc.foreign {
			want = tc.file
		}
		if got, shadowing, err := findThirdPartyCNIConfig(dir); err != nil || got != want || shadowing != "" {
			t.Errorf("%s with %.60s…: found %q, %q, %v; want %q", tc.file, tc.text, got, shadowing, err, want)
		}
	}
	dir := t.TempDir()
	if err := os.Symlink(cniFile, filepath.Join(dir, "10-kuberouter.conflist")); err != nil {
		t.Fatal(err)
	}
	if got, shadowing, err := findThirdPartyCNIConfig(dir); got+shadowing != "" || err != nil {
		t.Errorf("symlink to our file: got %q, %q, %v; want nothing", got, shadowing, err)
	}
	if got, shadowing, err := findThirdPartyCNIConfig(filepath.Join(t.TempDir(), "none")); got+shadowing != "" || err != nil {
		t.Errorf("missing directory: got %q, %q, %v; want nothing", got, shadowing, err)
	}
}
