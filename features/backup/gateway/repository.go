package gateway

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// maxRequests limits a client's concurrent requests. restic sends five by default.
const maxRequests = 16

var (
	repositoryPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,199}$`) })
	pathPattern       = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(|config|(data|index|keys|locks|snapshots)/([0-9a-f]{64})?)$`)
	})

	errForbidden = refusal(http.StatusForbidden, "this job may not make this change to the repository")
)

func refusal(status int, message string) error {
	return &hostapi.StatusError{Code: status, Message: message}
}

// objects is the part of sitebackup.ObjectStore that lockStore also implements.
type objects interface {
	Put(ctx context.Context, name string, r io.Reader, size int64) error
	Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)
	Stat(ctx context.Context, name string) (sitebackup.Object, error)
	List(ctx context.Context, dir string, visit func(sitebackup.Object) error) error
	Delete(ctx context.Context, name string) error
}

// repository serves one repository to one client.
type repository struct {
	gateway *Gateway
	name    string
	access  sitebackup.Access
	locks   *lockStore
	slots   chan struct{}
}

func (g *Gateway) newRepository(name string, a sitebackup.Access) *repository {
	return &repository{g, name, a, &lockStore{locks: map[string][]byte{}}, make(chan struct{}, maxRequests)}
}

// target is the file or directory that a request names.
type target struct {
	store  objects
	access sitebackup.Access
	// kind is "config" or a directory of the repository, id is the file's hash, and name is its name in the store.
	kind, id, name string
}

func (r *repository) target(kind, id string) target {
	dir := path.Join(sitebackup.RepositoriesDir, r.name, kind)
	if kind == "data" && id != "" {
		dir += "/" + id[:2]
	}
	t := target{r.gateway.store, r.access, kind, id, path.Join(dir, id)}
	if kind == "locks" {
		t.store, t.access = r.locks, sitebackup.ReadWrite
	}
	return t
}

func (r *repository) serve(ctx context.Context, w http.ResponseWriter, request *http.Request, path string) {
	x, finish := newExchange(ctx, w, request)
	defer finish()
	err := r.dispatch(x, path)
	if err == nil {
		return
	}
	if x.responding {
		panic(http.ErrAbortHandler)
	}
	status := http.StatusServiceUnavailable
	if refused, ok := err.(*hostapi.StatusError); ok {
		status = refused.Code
	} else if errors.Is(err, ErrChecksum) {
		status = http.StatusBadRequest
	} else if errors.Is(err, sitebackup.ErrFull) {
		status = http.StatusInsufficientStorage
	} else if errors.Is(err, fs.ErrNotExist) && request.Method != http.MethodPost {
		status = http.StatusNotFound
	}
	if status >= http.StatusInternalServerError {
		_, _ = io.Copy(io.Discard, x) // A client that is still sending could miss the response.
	}
	http.Error(w, err.Error(), status)
}

func (r *repository) dispatch(x *exchange, path string) error {
	if !repositoryPattern().MatchString(r.name) || !pathPattern().MatchString(path) {
		return refusal(http.StatusBadRequest, "the path is not part of a restic repository")
	}
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-x.ctx.Done():
		return x.ctx.Err()
	}
	kind, id, _ := strings.Cut(path, "/")
	t, isFile, method := r.target(kind, id), kind == "config" || id != "", x.request.Method
	switch reads := method == http.MethodGet || method == http.MethodHead; {
	case !reads && t.access == sitebackup.ReadOnly:
		return errForbidden
	case isFile && reads:
		return r.download(x, t)
	case isFile && method == http.MethodPost:
		return r.upload(x, t)
	case isFile && method == http.MethodDelete:
		if t.access != sitebackup.ReadWrite {
			return errForbidden
		}
		return t.store.Delete(x.ctx, t.name)
	case kind != "" && reads:
		return r.list(x, t)
	case kind == "" && method == http.MethodPost:
		return nil // A new repository needs no directories before its first file.
	}
	return refusal(http.StatusMethodNotAllowed, "the method is not allowed for this path")
}
