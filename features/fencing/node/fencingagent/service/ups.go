package service

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// upsTimeout must fit into the unit's TimeoutStopSec together with the other steps of a shutdown.
const upsTimeout = 10 * time.Second

// cutUPSOutlets replaces the shutdown hook of Network UPS Tools, which a forced power-off skips. If the UPS keeps its outlets
// on, the hosts stay off when the mains return. The hook itself is not used, because it can end in a reboot that syncs.
func cutUPSOutlets(ctx context.Context) error {
	if (hosttool.Tool{Name: "upsdrvctl"}).Find() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, upsTimeout)
	defer cancel()
	// The UPS driver needs capabilities that the agent lacks. Only a unit without default dependencies starts during a shutdown.
	// `upsmon -K` succeeds if upsmon has begun this shutdown.
	_, err := hosttool.Tool{Name: "systemd-run", Package: "systemd"}.Run(ctx, "--quiet", "--collect",
		"--property=Type=oneshot", "--property=DefaultDependencies=no", "/bin/sh", "-c", "if upsmon -K; then upsdrvctl shutdown; fi")
	if err != nil {
		return fmt.Errorf("tell the UPS to cut its outlets: %w", err)
	}
	return nil
}
