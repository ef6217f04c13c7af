// Package lvmfilter keeps the LVM commands that Tripod runs away from the pods' RBD devices. LVM reads every block device,
// and such a read cannot be interrupted while Ceph is unavailable.
//
// It changes no file of the host, and keeps the administrator's filters in effect.
package lvmfilter

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// Arguments returns what to add to the arguments of an LVM command. That is nothing on a host without such devices.
func Arguments(ctx context.Context) ([]string, error) {
	return reject(ctx, mappedVolumes("/sys/bus/rbd/devices"))
}

// mappedVolumes returns the devices that have been mapped as one of Tripod's Ceph users. Others may belong to a pool.
func mappedVolumes(sysfs string) (devices []string) {
	mappings, _ := os.ReadDir(sysfs) // It is missing until the module is loaded.
	for _, mapping := range mappings {
		options, _ := os.ReadFile(filepath.Join(sysfs, mapping.Name(), "config_info")) // The device may be gone.
		if strings.Contains(string(options), "name=tripod.") {
			devices = append(devices, "/dev/rbd"+mapping.Name())
		}
	}
	return devices
}

func reject(ctx context.Context, devices []string) ([]string, error) {
	if len(devices) == 0 {
		return nil, nil
	}
	// This prints only what the configuration files set, and reads no device.
	out, err := hosttool.Tool{Name: "lvm", Package: "lvm2"}.Run(ctx, "lvmconfig", "--typeconfig", "diff")
	if err != nil {
		return nil, fmt.Errorf("read LVM's configuration: %w", err)
	}
	rules := fmt.Sprintf(`"r#^(%s)(p[0-9]+)?$#"`, strings.Join(devices, "|"))
	// A device must pass both filters. Within one, a rule that accepts any of the device's names wins, so an unused one is better.
	name, existing := "global_filter", setting(out, "global_filter")
	if existing != "" && setting(out, "filter") == "" {
		name, existing = "filter", ""
	}
	if existing != "" {
		rules += "," + existing
	}
	return []string{"--config", "devices/" + name + "=[" + rules + "]"}, nil
}

// setting returns the items of a list in the output of lvmconfig, or "".
func setting(config, name string) string {
	for line := range strings.Lines(config) {
		if value, found := strings.CutPrefix(strings.TrimSpace(line), name+"="); found {
			return strings.TrimSuffix(strings.TrimPrefix(value, "["), "]")
		}
	}
	return ""
}
