package transfer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/bulkconn"
)

// progressInterval is also the time that the child needs to notice a cancellation, or the death of its parent.
const progressInterval = 200 * time.Millisecond

var parentURL = &url.URL{Scheme: "http", Host: "parent"}

// RunIfRequested belongs at the start of main. It does not return if Backup or Restore has started this program.
func RunIfRequested() {
	if len(os.Args) < 2 || os.Args[1] != childArgument {
		return
	}
	// When memory runs out, the kernel must kill a backup before a pod. The transfer also works without that.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
	r, err := serveRequest()
	if err != nil {
		r.Error = newError(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
		os.Exit(1)
	}
	os.Exit(0)
}

func serveRequest() (result, error) {
	var req request
	if err := json.NewDecoder(os.Stdin).Decode(&req); err != nil {
		return result{}, fmt.Errorf("decode the request: %w", err)
	}
	work, err := os.Open(req.WorkDir)
	if err != nil {
		return result{}, err
	}
	defer work.Close()
	socket := socketPath(work) // A dial can still be under way when the directory is closed.
	parent := &http.Transport{
		DialContext: bulkconn.WithLargeWrites(func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}),
		DisableCompression: true, MaxIdleConnsPerHost: 16,
	}
	var progress atomic.Pointer[sitebackup.Progress]
	progress.Store(new(sitebackup.Progress))
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	go func() {
		cancel(reportProgress(parent, &progress))
		time.AfterFunc(stopTimeout, func() { os.Exit(1) }) // The parent may have died, and then cannot kill this process.
	}()
	return req.run(ctx, restic.Repository{
		Program: req.Program, Password: req.Password, TempDir: req.WorkDir, Handler: newProxy(parent),
		Progress: func(p sitebackup.Progress) { progress.Store(&p) },
	})
}

func newProxy(parent http.RoundTripper) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(parentURL) },
		Transport: parent,
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, fmt.Sprintf("the request to noded failed: %v", err), http.StatusBadGateway)
		},
	}
}

// reportProgress returns when the parent has cancelled the transfer or has died.
func reportProgress(parent http.RoundTripper, progress *atomic.Pointer[sitebackup.Progress]) error {
	client := &http.Client{Transport: parent}
	for ticks := time.Tick(progressInterval); ; <-ticks {
		body, err := json.Marshal(progress.Load())
		if err != nil {
			return err
		}
		response, err := client.Post(parentURL.String()+progressPath, "application/json", bytes.NewReader(body))
		if err != nil {
			return fmt.Errorf("report the progress to noded: %w", err)
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return context.Canceled
		}
	}
}

func (req request) run(ctx context.Context, repository restic.Repository) (r result, err error) {
	switch {
	case req.Backup != nil && req.View.Block:
		r.Data, err = backUpDevice(ctx, repository, req.View, req.Backup.Tag)
	case req.Backup != nil:
		r.Data, r.Footprint, err = repository.BackupVolume(ctx, req.View.Path, *req.Backup)
	case req.Compare && req.View.Block:
		err = compareDevice(ctx, repository, *req.Restore, req.View)
	case req.Compare:
		err = repository.CompareVolume(ctx, req.Restore.Snapshot, req.View.Path, req.Live)
	case req.View.Block:
		err = restoreDevice(ctx, repository, *req.Restore, req.View)
	default:
		err = restoreFiles(ctx, repository, *req.Restore, req.View)
	}
	return r, err
}

func restoreFiles(ctx context.Context, repository restic.Repository, data sitebackup.Data, view sitebackup.View) error {
	err := repository.RestoreVolume(ctx, data.Snapshot, view.Path)
	if !errors.Is(err, restic.ErrNoSpace) {
		return err
	}
	atMost, measureErr := repository.MaxFootprint(ctx, data.Snapshot, view.Path)
	if measureErr != nil {
		return errors.Join(err, measureErr)
	}
	return &sitebackup.TooSmallError{Err: err, AtMost: atMost}
}
