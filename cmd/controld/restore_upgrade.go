package main

import (
	"context"
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// cancelRestoredUpgrade cancels an upgrade that was running when the snapshot was taken.
func cancelRestoredUpgrade(ctx context.Context, admin *peer.Admin, out io.Writer) error {
	progress, err := hostapi.Call(ctx, admin, upgrade.ProgressRoute, upgrade.ProgressQuery{})
	if err != nil || !progress.StoppedByRestore() {
		return err
	}
	if _, err := hostapi.Call(ctx, admin, upgrade.CommandRoute, upgrade.CommandRequest{Command: "cancel"}); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "The upgrade that was running at the time of the snapshot is cancelled. The hosts keep their installed packages.")
	return err
}
