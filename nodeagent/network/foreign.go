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

// ofPrograms tells whether a configuration serves a program's own containers, or nothing but their loopback: it is no
// choice of a network for pods.
func (n cniNetwork) ofPrograms(file string) bool {
	if strings.HasPrefix(file, "87-podman") || strings.HasPrefix(file, "nerdctl-") || n.NerdctlID != nil || n.Args["podman_labels"] != nil {
		return true
	}
	plugins := n.all()
	return slices.ContainsFunc(plugins, func(p cniPlugin) bool {
		return strings.HasPrefix(p.Bridge, "cni-podman") || strings.HasPrefix(p.Bridge, "nerdctl")
	}) || !slices.ContainsFunc(plugins, func(p cniPlugin) bool { return p.Type != "loopback" })
}

// leadsToOurs tells whether a configuration adds to our network and does not replace it.
func (n cniNetwork) leadsToOurs() bool {
	return slices.ContainsFunc(n.all(), func(p cniPlugin) bool {
		return filepath.Base(p.ClusterNetwork) == cniFile || p.ClusterNetwork == cniName ||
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
