package ceph

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// evictionDuration is how long a client that Ceph evicts should stay blocked. Ceph's default of an hour would let a frozen
// host write again, because the entry would end before its tickets do.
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

const unblockedEvictionRisk = "Ceph does not block an evicted client, so a frozen host could overwrite newer data in a shared volume"

// evictionSwitches are the options of the metadata servers that have only one safe value.
var evictionSwitches = []struct {
	name string
	safe bool
	risk string
}{
	{
		name: deferEvictionOption, safe: false,
		risk: "Ceph evicts no client while an OSD counts as laggy, so one unresponsive client can block the shared volumes indefinitely",
	},
	{name: "mds_session_blocklist_on_timeout", safe: true, risk: unblockedEvictionRisk},
	{name: "mds_session_blocklist_on_evict", safe: true, risk: unblockedEvictionRisk},
}

// UnsafeSettings describes the cluster's settings that put the volumes of a file system at risk when a client fails, each
// with its fix. It sees only Ceph's configuration database, not the daemons' configuration files.
func (c Client) UnsafeSettings(ctx context.Context) (problems []string, _ error) {
	seconds, err := c.evictionSeconds(ctx)
	if err != nil {
		return nil, err
	}
	if seconds < evictionDuration.Seconds() {
		problems = append(problems, describeShortEvictions(seconds))
	}
	for _, option := range evictionSwitches {
		out, err := c.run(ctx, "ceph", "config", "get", "mds", option.name)
		if err := except(syscall.ENOENT, err); err != nil {
			return nil, fmt.Errorf("read Ceph's option %s: %w", option.name, err)
		}
		if strings.TrimSpace(out) == strconv.FormatBool(!option.safe) {
			problems = append(problems, fmt.Sprintf("%s: run `ceph config set mds %s %t`", option.risk, option.name, option.safe))
		}
	}
	return problems, nil
}

// evictionSeconds returns how long Ceph blocks an evicted client.
func (c Client) evictionSeconds(ctx context.Context) (float64, error) {
	out, err := c.run(ctx, "ceph", "config", "get", "mon", evictionDurationOption)
	if err != nil {
		return 0, fmt.Errorf("read Ceph's option %s: %w", evictionDurationOption, err)
	}
	seconds, err := strconv.ParseFloat(strings.TrimSpace(out), 64)
	if err != nil {
		return 0, fmt.Errorf("read Ceph's option %s: %w", evictionDurationOption, err)
	}
	return seconds, nil
}

func describeShortEvictions(seconds float64) string {
	return fmt.Sprintf("Ceph blocks an evicted client for only %.0f minutes, so a frozen host could overwrite "+
		"newer data in a shared volume: run `ceph %s`", seconds/60, strings.Join(lengthenEvictions, " "))
}

// RequireLongEvictions replaces Ceph's default for the duration of an eviction, because RenewBlocks can replace a short entry
// only if the cluster has a leader before it ends. It changes no value that an administrator has set, and returns an error with
// the fix if that is too short for a revoked client's tickets to expire first.
func (c Client) RequireLongEvictions(ctx context.Context) (changed bool, _ error) {
	seconds, err := c.evictionSeconds(ctx)
	if err != nil || seconds >= revocationLead.Seconds() {
		return false, err
	}
	short := describeShortEvictions(seconds)
	settings, err := query[[]setting](ctx, c, "ceph", "config", "dump")
	if err != nil {
		return false, fmt.Errorf("read Ceph's settings: %w", err)
	}
	if slices.ContainsFunc(settings, func(s setting) bool { return s.Name == evictionDurationOption }) {
		return false, errors.New(short)
	}
	if err := c.ceph(ctx, lengthenEvictions...); err != nil {
		return false, fmt.Errorf("%s (%w)", short, err)
	}
	return true, nil
}
