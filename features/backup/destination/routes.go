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

// routeSet has the routes by which peers use another host's directory.
type routeSet struct {
	put, delete, removePartial hostapi.Route[objectRequest, hostapi.None]
	get, list                  hostapi.Route[objectRequest, hostapi.Raw]
	stat                       hostapi.Route[objectRequest, sitebackup.Object]
	space                      hostapi.Route[hostapi.None, sitebackup.DiskSpace]
}

var (
	peerPut           = hostapi.Define[objectRequest, hostapi.None](peerSpec("POST", "put"))
	peerGet           = hostapi.Define[objectRequest, hostapi.Raw](peerSpec("GET", "get"))
	peerStat          = hostapi.Define[objectRequest, sitebackup.Object](peerSpec("GET", "stat"))
	peerList          = hostapi.Define[objectRequest, hostapi.Raw](peerSpec("GET", "list"))
	peerDelete        = hostapi.Define[objectRequest, hostapi.None](peerSpec("POST", "delete"))
	peerRemovePartial = hostapi.Define[objectRequest, hostapi.None](peerSpec("POST", "remove-partial"))
	peerSpace         = hostapi.Define[hostapi.None, sitebackup.DiskSpace](peerSpec("GET", "space"))
	peerRoutes        = routeSet{put: peerPut, get: peerGet, stat: peerStat, list: peerList, delete: peerDelete, removePartial: peerRemovePartial, space: peerSpace}

	nodePut           = hostapi.Define[objectRequest, hostapi.None](nodeSpec("POST", "put"))
	nodeGet           = hostapi.Define[objectRequest, hostapi.Raw](nodeSpec("GET", "get"))
	nodeStat          = hostapi.Define[objectRequest, sitebackup.Object](nodeSpec("GET", "stat"))
	nodeList          = hostapi.Define[objectRequest, hostapi.Raw](nodeSpec("GET", "list"))
	nodeDelete        = hostapi.Define[objectRequest, hostapi.None](nodeSpec("POST", "delete"))
	nodeRemovePartial = hostapi.Define[objectRequest, hostapi.None](nodeSpec("POST", "remove-partial"))
	nodeSpace         = hostapi.Define[hostapi.None, sitebackup.DiskSpace](nodeSpec("GET", "space"))
	nodeRoutes        = routeSet{put: nodePut, get: nodeGet, stat: nodeStat, list: nodeList, delete: nodeDelete, removePartial: nodeRemovePartial, space: nodeSpace}
)

func peerSpec(method, name string) hostapi.Spec {
	return hostapi.Spec{Method: method, Path: sitebackup.DirectoryPath + name, Listener: hostapi.PeerAPI, Caller: hostapi.Peers, Stream: true, Errors: routeErrors}
}

func nodeSpec(method, name string) hostapi.Spec {
	return hostapi.Spec{Method: method, Path: "/operations/backup/directory/" + name, Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, Stream: true, Errors: routeErrors}
}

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
	// Directory is the path that the caller expects, because the peers do not see a new setting at the same moment.
	Directory string `query:"directory"`
	Name      string `query:"name"`
	Offset    int64  `query:"offset"`
	Length    int64  `query:"length"`
}

// listEntry is one JSON line of a listing. The last line has no object.
type listEntry struct {
	Object *sitebackup.Object `json:"object,omitempty"`
	Error  string             `json:"error,omitempty"`
	// Status is the HTTP status that stands for Error.
	Status int `json:"status,omitempty"`
}

// LocalFunc returns this peer's backup directory if it has the given path. A peer that runs 0.2.0 gives an empty path.
type LocalFunc func(ctx context.Context, path string) (sitebackup.ObjectStore, error)

// Routes serves a peer's configured directory to Remote, and its copy of the on-site backups to RemoteHost.
func Routes(configured LocalFunc, own HostStore) []hostapi.Handler {
	var local LocalFunc = func(ctx context.Context, path string) (sitebackup.ObjectStore, error) {
		if path == OnSitePath {
			return own, nil
		}
		return configured(ctx, path)
	}
	return []hostapi.Handler{
		streaming(peerPut, local, servePut), streaming(peerGet, local, serveGet), streaming(peerList, local, serveList),
		hostapi.Handle(peerStat, local.stat), hostapi.Handle(peerDelete, hostapi.NoResponse(local.delete)),
		hostapi.Handle(peerRemovePartial, hostapi.NoResponse(local.removePartial)), hostapi.Handle(peerSpace, hostapi.NoRequest(own.Space)),
	}
}

// NodeRoutes serves a node's copy of the on-site backups to RemoteHost.
func NodeRoutes(own HostStore) []hostapi.Handler {
	var local LocalFunc = func(context.Context, string) (sitebackup.ObjectStore, error) { return own, nil }
	return []hostapi.Handler{
		streaming(nodePut, local, servePut), streaming(nodeGet, local, serveGet), streaming(nodeList, local, serveList),
		hostapi.Handle(nodeStat, local.stat), hostapi.Handle(nodeDelete, hostapi.NoResponse(local.delete)),
		hostapi.Handle(nodeRemovePartial, hostapi.NoResponse(local.removePartial)), hostapi.Handle(nodeSpace, hostapi.NoRequest(own.Space)),
	}
}

func (local LocalFunc) stat(ctx context.Context, q objectRequest) (sitebackup.Object, error) {
	dir, err := local(ctx, q.Directory)
	if err != nil {
		return sitebackup.Object{}, err
	}
	return dir.Stat(ctx, q.Name)
}

func (local LocalFunc) delete(ctx context.Context, q objectRequest) error {
	dir, err := local(ctx, q.Directory)
	if err != nil {
		return err
	}
	return dir.Delete(ctx, q.Name)
}

func (local LocalFunc) removePartial(ctx context.Context, q objectRequest) error {
	dir, err := local(ctx, q.Directory)
	if err != nil {
		return err
	}
	return dir.RemovePartial(ctx)
}

// streamFunc serves a request that has a raw body or response.
type streamFunc func(dir sitebackup.ObjectStore, w http.ResponseWriter, r *http.Request, q objectRequest) error

// streaming decodes the request for serve, and reports its error.
func streaming[Response any](route hostapi.Route[objectRequest, Response], local LocalFunc, serve streamFunc) hostapi.Handler {
	handle := func(w http.ResponseWriter, r *http.Request) error {
		q, err := route.Decode(r)
		if err != nil {
			return err
		}
		dir, err := local(r.Context(), q.Directory)
		if err != nil {
			return err
		}
		return serve(dir, w, r, q)
	}
	return hostapi.HandleRaw(route, func(w http.ResponseWriter, r *http.Request) {
		if err := handle(w, r); err != nil {
			_, _ = io.Copy(io.Discard, r.Body) // A client that is still sending could miss the response.
			route.Errors.Write(w, err)
		}
	})
}

func servePut(dir sitebackup.ObjectStore, _ http.ResponseWriter, r *http.Request, q objectRequest) error {
	return dir.Put(r.Context(), q.Name, r.Body, q.Length)
}

func serveGet(dir sitebackup.ObjectStore, w http.ResponseWriter, r *http.Request, q objectRequest) error {
	body, err := dir.Get(r.Context(), q.Name, q.Offset, q.Length)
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

func serveList(dir sitebackup.ObjectStore, w http.ResponseWriter, r *http.Request, q objectRequest) error {
	lines, last := json.NewEncoder(w), listEntry{}
	if err := dir.List(r.Context(), q.Name, func(o sitebackup.Object) error { return lines.Encode(listEntry{Object: &o}) }); err != nil {
		last.Error, last.Status = err.Error(), routeErrors.Status(err)
	}
	_ = lines.Encode(last) // The client detects a missing last line.
	return nil
}
