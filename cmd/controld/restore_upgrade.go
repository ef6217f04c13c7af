package main

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// cancelRestoredUpgrade cancels an upgrade that was running when the snapshot was taken.
func cancelRestoredUpgrade(ctx context.Context, out io.Writer) error {
	progress, err := getUpgrade(ctx, "")
	if err != nil || !progress.StoppedByRestore() {
		return err
	}
	if err := peer.NewAdmin(peer.AdminSocket).Call(ctx, http.MethodPost, "/v1/upgrade/cancel", nil, nil); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "The upgrade that was running at the time of the snapshot is cancelled. The hosts keep their installed packages.")
	return err
}
