package sitebackup

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ErrorTrailer is the HTTP trailer with the error that ended a response of SnapshotRoute, FilesRoute or FileRoute.
const ErrorTrailer = "Tripod-Error"

// StreamStallTimeout is how long a client of those routes may stop reading before its stream is cut off.
const StreamStallTimeout = 2 * time.Minute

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

// OpenStream calls a route whose response can end with ErrorTrailer. The stream then ends with that error instead of io.EOF.
func OpenStream[Query any](ctx context.Context, peer hostapi.Target, route hostapi.Route[Query, hostapi.Raw], query Query) (io.ReadCloser, error) {
	response, err := hostapi.Open(ctx, peer, route, query)
	if err != nil {
		return nil, err
	}
	return stream{response}, nil
}

type stream struct{ response *http.Response }

func (s stream) Close() error { return s.response.Body.Close() }

func (s stream) Read(p []byte) (int, error) {
	n, err := s.response.Body.Read(p)
	if err == nil {
		return n, nil
	}
	if message := s.response.Trailer.Get(ErrorTrailer); message != "" {
		return n, errors.New(message)
	}
	return n, err
}

// CopyStream writes the result of OpenStream to w.
func CopyStream[Query any](ctx context.Context, peer hostapi.Target, route hostapi.Route[Query, hostapi.Raw], query Query, w io.Writer) error {
	r, err := OpenStream(ctx, peer, route, query)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(w, r)
	return err
}
