package main

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const lastReleaseWithoutDNSSettings = "0.1.0~2203"

// warnIfRollbackIgnoresDNSSettings ignores errors, because it must not prevent a rollback.
func warnIfRollbackIgnoresDNSSettings(c *cobra.Command) {
	ctx, cancel := context.WithTimeout(c.Context(), 5*time.Second)
	defer cancel()
	settings, err := hostapi.Call(ctx, admin, sitedns.SettingsRoute, hostapi.None{})
	if err != nil || settings.IsEmpty() {
		return
	}
	last, err := getUpgrade(ctx, "")
	if err == nil && slices.ContainsFunc(last.Hosts, func(h upgrade.Host) bool {
		version := h.Before["noded"]
		return version != "" && apt.Compare(version, lastReleaseWithoutDNSSettings) <= 0
	}) {
		c.PrintErrln("warning: the earlier release ignores the settings that `controld dns` shows, so pods will resolve outside names only through their hosts' name servers: make sure that those servers know the names")
	}
}
