package restic

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	socketName = "socket"
	packsPath  = "/data/"
	locksPath  = "/locks/"

	// retryLimit is how long one request may keep failing. restic itself would retry for 15 minutes. It doubles its
	// pauses, so a run ends after about 30 to 60 seconds.
	retryLimit = 30 * time.Second
	// unlockTimeout limits the removal of a killed run's locks.
	unlockTimeout = 5 * time.Second
)

// server serves a repository to one run of restic, and aborts the run when retries cannot help.
type server struct {
	http      http.Server
	handler   http.Handler
	downloads io.Writer // may be nil
	abort     func(error)
	// active is read-locked by each running request.
	active sync.RWMutex

	mu       sync.Mutex
	failures map[requestKey]failure // requests whose last attempt failed
	locks    map[string]bool        // paths of the locks that restic holds
	uploads  map[string]bool        // paths of the uploads whose success restic has not seen
}

type requestKey struct{ method, path string }

type failure struct {
	since time.Time
	err   error
}

func newServer(handler http.Handler, downloads io.Writer, abort func(error)) *server {
	return &server{
		handler: handler, downloads: downloads, abort: abort,
		failures: map[requestKey]failure{}, locks: map[string]bool{}, uploads: map[string]bool{},
	}
}

func startServer(ctx context.Context, abort func(error), dir *os.File, handler http.Handler, downloads io.Writer) (*server, error) {
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), socketName)})
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false) // By then the descriptor may belong to another run.
	s := newServer(handler, downloads, abort)
	ctx, cancelRequests := context.WithCancel(ctx)
	s.http.Handler, s.http.BaseContext = s, func(net.Listener) context.Context { return ctx }
	go func() {
		defer cancelRequests()
		s.http.Serve(listener)
	}()
	return s, nil
}

// stop waits for running requests, and removes the locks that restic left. It returns the error of a request whose last
// attempt failed, if there is one.
func (s *server) stop(ctx context.Context) error {
	s.http.Close()
	s.active.Lock() // It stays locked, so that no further request starts.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unlockTimeout)
	defer cancel()
	for path := range s.locks {
		request(ctx, s.handler, http.MethodDelete, path)
	}
	for _, f := range s.failures {
		return f.err
	}
	return nil
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.active.TryRLock() {
		panic(http.ErrAbortHandler)
	}
	defer s.active.RUnlock()
	key := requestKey{r.Method, r.URL.Path}
	// restic deletes a failed upload before it retries, which is needless because uploads are atomic. An append-only
	// repository would refuse the deletion, and a slow destination could carry it out after the retry.
	if isCleanup := s.begin(key); isCleanup {
		return
	}
	response := &observedResponse{ResponseWriter: w, status: http.StatusOK}
	if strings.HasPrefix(key.path, packsPath) && key.path != packsPath {
		response.copyTo = s.downloads
	}
	complete := false
	defer func() { // A handler panics to abort a response.
		if complete && response.status == http.StatusOK && r.Context().Err() == nil {
			s.confirm(key)
		}
		switch {
		case response.status >= http.StatusBadRequest && r.Context().Err() == nil, complete && response.status < http.StatusBadRequest:
			s.record(key, response.status, strings.TrimSpace(string(response.errorText)))
		case r.Context().Err() == nil: // Otherwise restic itself has closed the connection.
			s.record(key, http.StatusBadGateway, "the download was interrupted")
		}
	}()
	s.handler.ServeHTTP(response, r)
	complete = key.method != http.MethodGet || !response.isTruncated()
}

// begin notes an upload, and reports whether the request deletes one that has failed.
func (s *server) begin(key requestKey) (isCleanup bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key.method == http.MethodPost {
		s.uploads[key.path] = true
		if strings.HasPrefix(key.path, locksPath) {
			s.locks[key.path] = true
		}
	}
	return key.method == http.MethodDelete && s.uploads[key.path]
}

// confirm notes that a request has succeeded.
func (s *server) confirm(key requestKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch key.method {
	case http.MethodPost:
		delete(s.uploads, key.path)
	case http.MethodDelete:
		delete(s.locks, key.path)
	}
}

func (s *server) record(key requestKey, status int, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if text == "" {
		text = http.StatusText(status)
	}
	switch {
	case status < http.StatusBadRequest, status == http.StatusRequestedRangeNotSatisfiable,
		status == http.StatusNotFound && key.method != http.MethodPost:
		delete(s.failures, key)
	case status == http.StatusInsufficientStorage:
		before, after, found := strings.Cut(text, sitebackup.ErrFull.Error())
		if !found {
			before, after = "", ": "+text
		}
		s.abort(fmt.Errorf("%s%w%s", before, sitebackup.ErrFull, after))
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		s.abort(fmt.Errorf("access to the backup repository was refused: %s", text))
	default:
		f, repeated := s.failures[key]
		if !repeated {
			f.since = time.Now()
		}
		f.err = fmt.Errorf("the backup destination failed: %s", text)
		s.failures[key] = f
		if time.Since(f.since) >= retryLimit {
			s.abort(f.err)
		}
	}
}
