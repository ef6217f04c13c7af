package sitebackup

import (
	"context"
	"errors"
	"io"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ErrorTrailer is the HTTP trailer with the error that ended a response of SnapshotRoute.
const ErrorTrailer = "Tripod-Error"

// The routes with which `controld backup restore` reads a set through the local peer.
var (
	FindSetRoute = hostapi.Define[SetQuery, SetInfo](hostapi.Spec{
		Method: "GET", Path: routePrefix + "set", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum, MaxResponseBytes: 256 << 20,
	})
	// SnapshotRoute streams a set's cluster snapshot. A peer forwards it to the leader, which alone can keep a prune away.
	SnapshotRoute = hostapi.Define[SetQuery, hostapi.Raw](hostapi.Spec{
		Method: "GET", Path: routePrefix + "snapshot", Listener: hostapi.AdminSocket | hostapi.PeerAPI, Caller: hostapi.Peers,
		Store: hostapi.NeedsQuorum, Stream: true,
	})
)

// SetQuery names a set by its ID, or as LatestSet.
type SetQuery struct {
	Set string `query:"set"`
}

// DumpSnapshot writes a set's cluster snapshot, which it gets from a peer with SnapshotRoute.
func DumpSnapshot(ctx context.Context, peer hostapi.Target, set string, w io.Writer) error {
	response, err := hostapi.Open(ctx, peer, SnapshotRoute, SetQuery{Set: set})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.Copy(w, response.Body)
	if message := response.Trailer.Get(ErrorTrailer); message != "" {
		return errors.New(message)
	}
	return err
}
