package network

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	cniFile    = "10-tripod.conflist"
	cniName    = "tripod"
	cniVersion = "0.4.0"
	cniBridge  = "cni0"
	// ipamDir holds host-local's leases. It is gone after a reboot, as every
	// pod that had one is: a lease never outlives its pod by a power cut.
	ipamDir = "/run/tripod-cni"
)

// Bridge joins the pods of a node.
const Bridge = cniBridge

// cniConfig is the configuration that the runtime hands to the CNI plugins
// (CNI specification 0.4.0, which the plugins of Debian 12 and later all speak).
func cniConfig(blocks []netip.Prefix, mtu int) ([]byte, error) {
	var ranges []any // a pod gets an address of each
	for _, b := range blocks {
		ranges = append(ranges, []any{map[string]any{"subnet": b.Masked().String()}})
	}
	conf := map[string]any{
		"cniVersion": cniVersion,
		"name":       cniName,
		"plugins": []any{
			map[string]any{
				"type":             "bridge",
				"bridge":           cniBridge,
				"isGateway":        true,
				"isDefaultGateway": true,
				"forceAddress":     true, // a node that was registered again has another pod CIDR
				"ipMasq":           false,
				"hairpinMode":      true,
				"mtu":              mtu,
				"ipam": map[string]any{
					"type":    "host-local",
					"dataDir": ipamDir,
					"ranges":  ranges,
				},
			},
			portmapConfig(),
		},
	}
	b, err := json.MarshalIndent(conf, "", "  ")
	return append(b, '\n'), err
}

func portmapConfig() map[string]any {
	return map[string]any{"type": "portmap", "capabilities": map[string]any{"portMappings": true}, "snat": true}
}

// keepChainedPlugins returns conf with the installed plugins that others have appended to our file, as istio-cni and
// linkerd-cni do. If the file differs from the result only in its formatting, it returns the file's content, because
// those programs write the file again whenever it changes.
func keepChainedPlugins(conf []byte, dir string, binDirs []string) ([]byte, error) {
	var have, want map[string]any
	old, err := os.ReadFile(filepath.Join(dir, cniFile))
	if err != nil || bytes.Equal(old, conf) || json.Unmarshal(old, &have) != nil {
		return conf, nil // writeCNI replaces the file, or reports the error
	}
	if err := json.Unmarshal(conf, &want); err != nil {
		return nil, err
	}
	plugins, _ := want["plugins"].([]any)
	present, _ := have["plugins"].([]any)
	for _, p := range present {
		settings, _ := p.(map[string]any)
		name, _ := settings["type"].(string)
		if name != "" && name != "portmap" && !slices.Contains(hostLevelPlugins, name) && len(missing(binDirs, name)) == 0 {
			plugins = append(plugins, p)
		}
	}
	if want["plugins"] = plugins; reflect.DeepEqual(have, want) {
		return old, nil
	}
	b, err := json.MarshalIndent(want, "", "  ")
	return append(b, '\n'), err
}

// writeCNI puts the configuration in place if it differs, by rename: the runtime
// watches the directory and must never read half of it.
func writeCNI(dir string, conf []byte) (changed bool, err error) {
	path := filepath.Join(dir, cniFile)
	old, err := os.ReadFile(path)
	if err == nil && bytes.Equal(old, conf) {
		return false, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("read CNI configuration: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return false, fmt.Errorf("make CNI configuration directory: %w", err)
	}
	if err := pki.WriteFile(path, conf, 0o600); err != nil {
		return false, fmt.Errorf("write CNI configuration: %w", err)
	}
	return true, nil
}

// missingPlugins names the plugins that our configuration needs and none of dirs has.
func missingPlugins(dirs []string) []string {
	return missing(dirs, "bridge", "host-local", "portmap", "loopback")
}

func missing(dirs []string, plugins ...string) []string {
	var out []string
	for _, p := range plugins {
		found := slices.ContainsFunc(dirs, func(d string) bool {
			st, err := os.Stat(filepath.Join(d, p))
			return err == nil && st.Mode()&0o111 != 0
		})
		if !found {
			out = append(out, p)
		}
	}
	return out
}
