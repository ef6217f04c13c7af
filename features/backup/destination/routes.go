package destination

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/http"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes by which other peers use a peer's backupDirectory.
var (
	putRoute           = directoryRoute[hostapi.None]("POST", "put")
	getRoute           = directoryRoute[hostapi.Raw]("GET", "get")
	statRoute          = directoryRoute[sitebackup.Object]("GET", "stat")
	listRoute          = directoryRoute[hostapi.Raw]("GET", "list")
	deleteRoute        = directoryRoute[hostapi.None]("POST", "delete")
	removePartialRoute = directoryRoute[hostapi.None]("POST", "remove-partial")
)

// errorsByStatus avoids status 404, which means that a peer lacks the route.
var errorsByStatus = map[int]error{http.StatusGone: fs.ErrNotExist, http.StatusInsufficientStorage: sitebackup.ErrFull, http.StatusFailedDependency: errNoRoot}

var routeErrors = hostapi.ErrorFormat{Status: func(err error) int {
	for status, target := range errorsByStatus {
		if errors.Is(err, target) {
			return status
		}
	}
	return http.StatusServiceUnavailable
}}

type objectRequest struct {
	Name   string `query:"name"`
	Offset int64  `query:"offset"`
	Length int64  `query:"length"`
}

// listEntry is one JSON line of a listing. The last line has no object.
type listEntry struct {
	Object *sitebackup.Object `json:"object,omitempty"`
	Error  string             `json:"error,omitempty"`
	// Status is the HTTP status that stands for Error.
	Status int `json:"status,omitempty"`
}

func directoryRoute[Response any](method, name string) hostapi.Route[objectRequest, Response] {
	return hostapi.Define[objectRequest, Response](hostapi.Spec{
		Method: method, Path: sitebackup.DirectoryPath + name, Listener: hostapi.PeerAPI, Caller: hostapi.Peers, Stream: true, Errors: routeErrors,
	})
}

// Routes serves a peer's directory to Remote. If local is nil, the routes refuse every request.
func Routes(local sitebackup.ObjectStore) []hostapi.Handler {
	s := directoryServer{local}
	routes := []hostapi.Handler{
		hostapi.HandleRaw(putRoute, streaming(putRoute, s.put)),
		hostapi.HandleRaw(getRoute, streaming(getRoute, s.get)),
		hostapi.HandleRaw(listRoute, streaming(listRoute, s.list)),
		hostapi.Handle(statRoute, func(ctx context.Context, q objectRequest) (sitebackup.Object, error) { return local.Stat(ctx, q.Name) }),
		hostapi.Handle(deleteRoute, hostapi.NoResponse(func(ctx context.Context, q objectRequest) error { return local.Delete(ctx, q.Name) })),
		hostapi.Handle(removePartialRoute, hostapi.NoResponse(func(ctx context.Context, _ objectRequest) error { return local.RemovePartial(ctx) })),
	}
	if local == nil {
		for i := range routes {
			routes[i].Handler = http.HandlerFunc(refuse)
		}
	}
	return routes
}

func refuse(w http.ResponseWriter, _ *http.Request) {
	routeErrors.Write(w, errors.New("that peer has no backup directory: set the same backupDirectory in controld.yaml on all peers, and restart controld"))
}

// streaming decodes the request for a function that reads or writes a raw body, and reports its error.
func streaming[Response any](route hostapi.Route[objectRequest, Response], serve func(http.ResponseWriter, *http.Request, objectRequest) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := route.Decode(r)
		if err == nil {
			err = serve(w, r, q)
		}
		if err != nil {
			_, _ = io.Copy(io.Discard, r.Body) // A client that is still sending could miss the response.
			route.Errors.Write(w, err)
		}
	}
}

type directoryServer struct{ local sitebackup.ObjectStore }

func (s directoryServer) put(_ http.ResponseWriter, r *http.Request, q objectRequest) error {
	return s.local.Put(r.Context(), q.Name, r.Body, q.Length)
}

func (s directoryServer) get(w http.ResponseWriter, r *http.Request, q objectRequest) error {
	body, err := s.local.Get(r.Context(), q.Name, q.Offset, q.Length)
	if err != nil {
		return err
	}
	defer body.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	if _, err := io.Copy(w, body); err != nil {
		panic(http.ErrAbortHandler) // The client must not take the truncated response for the whole object.
	}
	return nil
}

func (s directoryServer) list(w http.ResponseWriter, r *http.Request, q objectRequest) error {
	lines, last := json.NewEncoder(w), listEntry{}
	if err := s.local.List(r.Context(), q.Name, func(o sitebackup.Object) error { return lines.Encode(listEntry{Object: &o}) }); err != nil {
		last.Error, last.Status = err.Error(), routeErrors.Status(err)
	}
	_ = lines.Encode(last) // The client detects a missing last line.
	return nil
}
