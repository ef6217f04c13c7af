package ceph

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// settingsKey exists once a cluster has the settings of this file. Later changes are the operator's.
const settingsKey = "tripod/settings"

// minMemoryTarget is the smallest osd_memory_target that Ceph accepts.
const minMemoryTarget = 896 << 20

// moduleCheck is the health check for modules of the manager that cannot be loaded.
const moduleCheck = "MGR_MODULE_DEPENDENCY"

// setting is an entry of Ceph's configuration database.
type setting struct{ Section, Name, Value string }

var ownSettings = []setting{
	// Ceph's default of 30% warns long before the node itself is short of space.
	{Section: "mon", Name: "mon_data_avail_warn", Value: "15"},
	// With the metadata server's cache, the default of 2 GiB would leave nothing of the reserved memory to the manager.
	{Section: "mon", Name: "mon_memory_target", Value: strconv.Itoa(1 << 30)},
	// A volume that has reached the default of 100 could not be backed up.
	{Section: "mds", Name: "mds_max_snaps_per_dir", Value: "110"},
}

// memoryTarget returns the osd_memory_target for a reservation. Ceph's hardware recommendations ask for 20% more memory
// than the target.
func memoryTarget(reserved int64) string {
	return strconv.FormatInt(max(reserved/6*5, minMemoryTarget), 10)
}

// SetDiskMemory makes an OSD stay within the given memory.
func (c Client) SetDiskMemory(ctx context.Context, id int, bytes int64) error {
	return c.ceph(ctx, "config", "set", "osd."+strconv.Itoa(id), "osd_memory_target", memoryTarget(bytes))
}

// ApplySettings adjusts a cluster that Tripod has set up, once. It changes no option that has a value, because the operator
// may have chosen that, and so it can be repeated after an interruption.
func (c Client) ApplySettings(ctx context.Context) error {
	applied, err := c.dumpKeys(ctx, settingsKey)
	if err != nil || len(applied) > 0 {
		return err
	}
	current, err := query[[]setting](ctx, c, "ceph", "config", "dump")
	if err != nil {
		return fmt.Errorf("read Ceph's settings: %w", err)
	}
	for _, s := range ownSettings {
		if slices.ContainsFunc(current, func(other setting) bool { return other.Name == s.Name }) {
			continue
		}
		if err := c.ceph(ctx, "config", "set", s.Section, s.Name, s.Value); err != nil {
			return fmt.Errorf("set Ceph's option %s: %w", s.Name, err)
		}
	}
	return writeRecord(ctx, c, settingsKey, map[string]int{"format": recordFormat})
}

// DisableBrokenModule disables the manager's module restful if it cannot be loaded, as on Debian 13. Ceph enables that
// module by default, and would never report HEALTH_OK. Tripod does not use it.
func (c Client) DisableBrokenModule(ctx context.Context, s Status) error {
	if _, failing := s.Health.Checks[moduleCheck]; !failing {
		return nil
	}
	// The summary names a module only if no other has failed.
	type detail struct{ Message string }
	health, err := query[struct {
		Checks map[string]struct{ Detail []detail }
	}](ctx, c, "ceph", "health", "detail")
	if err != nil {
		return fmt.Errorf("read which of the manager's modules have failed: %w", err)
	}
	if !slices.ContainsFunc(health.Checks[moduleCheck].Detail, func(d detail) bool { return strings.HasPrefix(d.Message, "Module 'restful' ") }) {
		return nil
	}
	return c.ceph(ctx, "mgr", "module", "disable", "restful")
}
