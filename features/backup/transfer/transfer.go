// Package transfer copies a volume's data to or from a restic repository in a child process.
//
// A system call on a volume can hang in the kernel for as long as its storage is unavailable. A thread in that state cannot be
// killed, and would keep noded from restarting. The caller therefore never touches the volume, and stops waiting for a child
// that hangs. The child reaches the repository through a private Unix socket of the caller.
package transfer

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

const (
	// childArgument selects the child process, which reads a request from stdin and writes a result to stdout.
	childArgument = "internal-transfer-volume"
	// progressPath receives the child's progress. It stops unless the answer is 200. All other paths are the repository's.
	progressPath = "/progress"
	// stopTimeout is the time in which a cancelled child can end restic and clean up.
	stopTimeout = 5 * time.Second
)

// request has either Backup or Restore.
type request struct {
	Program  string
	Password sitebackup.Secret
	// WorkDir has the socket and the child's temporary files.
	WorkDir string
	View    sitebackup.View
	Backup  *restic.VolumeOptions
	Restore *sitebackup.Data
	// Compare makes a Restore compare the view instead of filling it. Live is as in restic.VolumeOptions.
	Compare, Live bool
}

type result struct {
	Data      sitebackup.Data
	Footprint sitebackup.Footprint
	Error     *Error
}

// Backup saves a view. The footprint of a raw block volume is zero. The program must call RunIfRequested.
func Backup(ctx context.Context, repository restic.Repository, view sitebackup.View, options restic.VolumeOptions,
) (sitebackup.Data, sitebackup.Footprint, error) {
	r, err := runChild(ctx, repository, request{View: view, Backup: &options})
	return r.Data, r.Footprint, err
}

// Restore fills the view of a new volume. It wraps a sitebackup.TooSmallError if the files do not fit. The program must call
// RunIfRequested.
func Restore(ctx context.Context, repository restic.Repository, data sitebackup.Data, view sitebackup.View) error {
	_, err := runChild(ctx, repository, request{View: view, Restore: &data})
	return err
}

// Compare checks a view that Restore has filled against its snapshot. The Causes of the Error describe a difference.
func Compare(ctx context.Context, repository restic.Repository, data sitebackup.Data, view sitebackup.View, live bool) error {
	_, err := runChild(ctx, repository, request{View: view, Restore: &data, Compare: true, Live: live})
	return err
}

func runChild(ctx context.Context, repository restic.Repository, req request) (result, error) {
	if ctx.Err() != nil {
		return result{}, context.Cause(ctx)
	}
	work, err := workdir.New(repository.TempDir, "tripod-transfer-")
	if err != nil {
		return result{}, fmt.Errorf("create a directory for restic: %w", err)
	}
	defer workdir.Remove(work)
	server, err := serve(ctx, work, repository)
	if err != nil {
		return result{}, fmt.Errorf("create a socket for restic: %w", err)
	}
	defer server.Close()
	req.Program, req.Password, req.WorkDir = repository.Program, repository.Password, work.Name()
	input, err := json.Marshal(req)
	if err != nil {
		return result{}, err
	}

	running, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, kill) })()
	// This path leads to the running version even after a package upgrade.
	child := hosttool.Tool{Name: fmt.Sprintf("/proc/%d/exe", os.Getpid()), Package: "noded", Input: string(input)}
	output, err := child.Run(running, childArgument)
	if ctx.Err() != nil {
		return result{}, context.Cause(ctx)
	}
	if err != nil {
		const cause = "the process that copies the volume's data ended unexpectedly"
		return result{}, &Error{Message: fmt.Sprintf("%s: %.2000s", cause, err), HasNames: true, Causes: []string{cause}, Killed: true}
	}
	var r result
	if err := json.Unmarshal([]byte(output), &r); err != nil {
		return result{}, fmt.Errorf("decode the result of the process that copies the volume's data: %w", err)
	}
	if r.Error != nil {
		return result{}, r.Error
	}
	return r, nil
}

// socketPath goes through the directory's descriptor, because the path of a socket is limited to 108 bytes.
func socketPath(work *os.File) string { return fmt.Sprintf("/proc/self/fd/%d/socket", work.Fd()) }

// serve keeps serving the repository after ctx has ended, so that the child can remove restic's locks.
func serve(ctx context.Context, work *os.File, repository restic.Repository) (*http.Server, error) {
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: socketPath(work)})
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false) // By then the descriptor may belong to another transfer.
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != progressPath {
			repository.Handler.ServeHTTP(w, r)
			return
		}
		var progress sitebackup.Progress
		if ctx.Err() != nil || json.NewDecoder(r.Body).Decode(&progress) != nil {
			w.WriteHeader(http.StatusGone)
			return
		}
		if repository.Progress != nil {
			repository.Progress(progress)
		}
	})}
	go func() { _ = server.Serve(listener) }() // It ends with Close.
	return server, nil
}
