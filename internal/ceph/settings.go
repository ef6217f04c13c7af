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

// ApplySettings adjusts a cluster that Tripod has set up, once. It keeps the values that the operator has set for ownSettings.
func (c Client) ApplySettings(ctx context.Context) error {
	applied, err := c.dumpKeys(ctx, settingsKey)
	if err != nil || len(applied) > 0 {
		return err
	}
	current, err := query[[]setting](ctx, c, "ceph", "config", "dump")
	if err != nil {
		return fmt.Errorf("read Ceph's settings: %w", err)
	}
	for _, s := range planSettings(current) {
		if err := c.ceph(ctx, "config", "set", s.Section, s.Name, s.Value); err != nil {
			return fmt.Errorf("set Ceph's option %s: %w", s.Name, err)
		}
	}
	return writeRecord(ctx, c, settingsKey, map[string]int{"format": recordFormat})
}

func planSettings(current []setting) (changes []setting) {
	for _, s := range ownSettings {
		if !slices.ContainsFunc(current, func(other setting) bool { return other.Name == s.Name }) {
			changes = append(changes, s)
		}
	}
	for _, s := range current {
		// Tripod 0.2.0 set a disk's target to its whole reservation.
		bytes, err := strconv.ParseInt(s.Value, 10, 64)
		if err == nil && s.Name == "osd_memory_target" && strings.HasPrefix(s.Section, "osd.") {
			changes = append(changes, setting{Section: s.Section, Name: s.Name, Value: memoryTarget(bytes)})
		}
	}
	return changes
}

// DisableBrokenModule disables the manager's module restful if it cannot be loaded, as on Debian 13. Ceph enables that
// module by default, and would never report HEALTH_OK. Tripod does not use it.
func (c Client) DisableBrokenModule(ctx context.Context, s Status) error {
	// The message names the module only if no other has failed.
	message := s.Health.Checks["MGR_MODULE_DEPENDENCY"].Summary.Message
	if !strings.Contains(message, "'restful'") && !strings.Contains(message, "modules have") {
		return nil
	}
	return c.ceph(ctx, "mgr", "module", "disable", "restful")
}
