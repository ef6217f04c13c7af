package ceph

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// evictionDuration is how long a client that Ceph evicts should stay blocked. Ceph's default of an hour would let a frozen
// host write again before RenewBlocks can replace the entry.
const evictionDuration = 30 * 24 * time.Hour

const evictionDurationOption = "mon_osd_blocklist_default_expire"

// deferEvictionOption stops a metadata server from evicting unresponsive clients while any OSD counts as laggy, so other
// clients can wait indefinitely (Ceph's bug 64685). It is on by default in Ceph 16.2.15. Setting it needs --force on
// versions that lack it.
const deferEvictionOption = "defer_client_eviction_on_laggy_osds"

var (
	lengthenEvictions = []string{"config", "set", "mon", evictionDurationOption, strconv.Itoa(int(evictionDuration.Seconds()))}
	evictAtOnce       = []string{"config", "set", "mds", deferEvictionOption, "false"}
)

// EvictionWarnings describes the cluster's settings that put volumes at risk when a client fails, each with its fix. It
// sees only Ceph's configuration database, not the daemons' configuration files.
func (c Client) EvictionWarnings(ctx context.Context, usesFileSystem bool) (warnings []string, _ error) {
	out, err := c.run(ctx, "ceph", "config", "get", "mon", evictionDurationOption)
	var seconds float64
	if err == nil {
		seconds, err = strconv.ParseFloat(strings.TrimSpace(out), 64)
	}
	if err != nil {
		return nil, fmt.Errorf("read Ceph's option %s: %w", evictionDurationOption, err)
	}
	if seconds < evictionDuration.Seconds() {
		warnings = append(warnings, fmt.Sprintf("Ceph blocks an evicted client for only %.0f minutes, so a frozen host could write again if the control plane is down at that time. Run `ceph %s`.",
			seconds/60, strings.Join(lengthenEvictions, " ")))
	}
	if !usesFileSystem {
		return warnings, nil
	}
	out, err = c.run(ctx, "ceph", "config", "get", "mds", deferEvictionOption)
	if err = except(syscall.ENOENT, err); err != nil {
		return warnings, fmt.Errorf("read Ceph's option %s: %w", deferEvictionOption, err)
	}
	if strings.TrimSpace(out) == "true" {
		warnings = append(warnings, fmt.Sprintf("Ceph evicts no client while an OSD counts as laggy, so one unresponsive client can block the shared volumes indefinitely. Run `ceph %s`.",
			strings.Join(evictAtOnce, " ")))
	}
	return warnings, nil
}
