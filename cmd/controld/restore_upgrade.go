package main

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
)

// cancelRestoredUpgrade cancels an upgrade that was running when the snapshot was taken.
func cancelRestoredUpgrade(ctx context.Context, admin *peer.Admin, out io.Writer) error {
	var progress upgrade.CompactProgress
	err := admin.Call(ctx, http.MethodGet, "/v1/upgrade", nil, &progress)
	if err != nil || !progress.StoppedByRestore() {
		return err
	}
	if err := admin.Call(ctx, http.MethodPost, "/v1/upgrade/cancel", nil, nil); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "The upgrade that was running at the time of the snapshot is cancelled. The hosts keep their installed packages.")
	return err
}
