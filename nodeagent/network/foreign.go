package network

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// cniNetwork is what of a CNI configuration tells whose it is: a list of plugins, or (.conf) one.
type cniNetwork struct {
	Name    string
	Plugins []cniPlugin
	cniPlugin
	// NerdctlID and Args are in what nerdctl and podman write.
	NerdctlID json.RawMessage `json:"nerdctlID"`
	Args      map[string]json.RawMessage
}

type cniPlugin struct {
	Type, Bridge string
	// ClusterNetwork and Delegates are of plugins that lead to another network, such as Multus.
	ClusterNetwork string
	Delegates      []cniNetwork
}

func (n cniNetwork) all() []cniPlugin {
	if len(n.Plugins) == 0 {
		return []cniPlugin{n.cniPlugin}
	}
	return n.Plugins
}

var (
	// auxiliaryPlugins adjust a pod's network, but cannot give it an address.
	auxiliaryPlugins = []string{"loopback", "portmap", "bandwidth", "firewall", "tuning", "sbr", "vrf", "istio-cni", "linkerd-cni"}
	// hostLevelPlugins attach a container to its host, and do nothing to connect the nodes of a cluster.
	hostLevelPlugins = []string{"bridge", "ptp", "macvlan", "ipvlan", "vlan", "host-device", "dummy", "tap", "sriov"}
)

// ofPrograms tells whether a configuration serves a program's own containers, or has only auxiliary plugins: it is no
// choice of a network for pods.
func (n cniNetwork) ofPrograms(file string) bool {
	if strings.HasPrefix(file, "87-podman") || strings.HasPrefix(file, "nerdctl-") || n.NerdctlID != nil || n.Args["podman_labels"] != nil {
		return true
	}
	plugins := n.all()
	return slices.ContainsFunc(plugins, func(p cniPlugin) bool {
		return strings.HasPrefix(p.Bridge, "cni-podman") || strings.HasPrefix(p.Bridge, "nerdctl")
	}) || !slices.ContainsFunc(plugins, func(p cniPlugin) bool { return !slices.Contains(auxiliaryPlugins, p.Type) })
}

// leadsToOurs tells whether a configuration adds to our network and does not replace it. It may delegate to ours, or be
// a copy of it, such as a backup or the file that Istio and Cilium write to chain their plugin.
func (n cniNetwork) leadsToOurs() bool {
	return slices.ContainsFunc(n.all(), func(p cniPlugin) bool {
		return filepath.Base(p.ClusterNetwork) == cniFile || p.ClusterNetwork == cniName ||
			n.Name == cniName && p.Bridge == cniBridge ||
			slices.ContainsFunc(p.Delegates, func(d cniNetwork) bool { return d.Name == cniName })
	})
}

// foreignConfig finds the CNI configuration by which somebody else makes the pods' network; foreign "": there is none.
// before is a program's own file that a runtime takes instead of ours all the same: it takes the first by name.
func foreignConfig(dir string) (foreign, before string, err error) {
	entries, err := os.ReadDir(dir) // sorted, as the runtime does it
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	}
	if err != nil {
		return "", "", fmt.Errorf("look for CNI configurations: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() || e.Name() == cniFile || !isConfig(e.Name()) {
			continue
		}
		if to, err := os.Readlink(filepath.Join(dir, e.Name())); err == nil && filepath.Base(to) == cniFile {
			continue // ours by another name, which keeps an add-on from writing its own
		}
		// What cannot be read counts: somebody is about to write it.
		n, err := readConfig(filepath.Join(dir, e.Name()))
		switch {
		case err == nil && n.leadsToOurs():
		case err == nil && n.all()[0].Type == "" && e.Name() > cniFile: // other JSON, which the runtime never gets to
		case err == nil && n.ofPrograms(e.Name()):
			if before == "" && e.Name() < cniFile {
				before = e.Name()
			}
		default:
			return e.Name(), before, nil
		}
	}
	return "", before, nil
}

// whyNoRestart returns why running pods must not be moved to a foreign configuration without the operator, or "".
// They are moved only to the plugin of a cluster network add-on, and only if the runtime is going to use it.
func whyNoRestart(dir, foreign string) string {
	n, err := readConfig(filepath.Join(dir, foreign))
	if err != nil {
		return "" // broken reports it, and no pod is moved to a broken configuration
	}
	for _, p := range n.all() {
		if slices.Contains(hostLevelPlugins, p.Type) {
			return fmt.Sprintf("its plugin %s does not by itself connect the nodes", p.Type)
		}
		if strings.HasPrefix(p.Type, "multus") {
			return "it delegates to a network whose state noded cannot check"
		}
	}
	entries, _ := os.ReadDir(dir) // foreignConfig reports the error
	for _, e := range entries {
		if !e.IsDir() && isConfig(e.Name()) && e.Name() != cniFile && e.Name() < foreign {
			return fmt.Sprintf("the runtime takes the first file by name, which is %s", e.Name())
		}
	}
	return ""
}

// isConfig reports whether the runtime reads a file of this name.
func isConfig(name string) bool {
	return slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(name))
}

func readConfig(path string) (n cniNetwork, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return n, fmt.Errorf("read CNI configuration: %w", err)
	}
	if err := json.Unmarshal(b, &n); err != nil {
		return n, fmt.Errorf("read CNI configuration %s: %w", path, err)
	}
	return n, nil
}
