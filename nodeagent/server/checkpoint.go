package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	// Checkpoints is the directory for container checkpoint archives in noded's state directory.
	Checkpoints = "checkpoints"
	// minCheckpointTimeoutSeconds is the default and minimum timeout of a checkpoint, as in kubelet.
	minCheckpointTimeoutSeconds = 120
	// workDirPrefix, followed by the container ID, names the directory of a checkpoint in progress.
	workDirPrefix = ".unfinished-"
)

// handleCheckpoint writes a running container's memory and files to an archive on the host. Its status codes are kubelet's.
func (s *Server) handleCheckpoint(w http.ResponseWriter, r *http.Request) {
	p, err := s.pod(r)
	if err != nil {
		writeError(w, err)
		return
	}
	name := r.PathValue("container")
	if !hasContainer(p, name) {
		writeError(w, fail(http.StatusNotFound, "container %q does not exist in pod %q", name, p.Name))
		return
	}
	var seconds int64
	if given := r.URL.Query()["timeout"]; len(given) > 0 {
		if seconds, err = strconv.ParseInt(given[len(given)-1], 10, 32); err != nil {
			writeError(w, fail(http.StatusNotFound, "timeout is %q: give a number of seconds", given[len(given)-1]))
			return
		}
	}
	path, err := s.writeCheckpoint(r, seconds)
	if err != nil {
		s.log.Warn("node API: checkpoint failed", "pod", p.Namespace+"/"+p.Name, "container", name, "err", err)
		writeError(w, fail(http.StatusInternalServerError, "checkpointing of %s/%s/%s failed (%w)", p.Namespace, p.Name, name, err))
		return
	}
	s.log.Info("node API: checkpoint written", "pod", p.Namespace+"/"+p.Name, "container", name, "path", path)
	writeJSON(w, map[string][]string{"items": {path}})
}

func (s *Server) writeCheckpoint(r *http.Request, seconds int64) (string, error) {
	if seconds < 0 {
		return "", fmt.Errorf("the timeout of %d seconds is negative", seconds)
	}
	// Serialize checkpoints, because containerd uses one working directory for all checkpoints of a container.
	select {
	case s.checkpointing <- struct{}{}:
		defer func() { <-s.checkpointing }()
	case <-r.Context().Done():
		return "", r.Context().Err()
	}
	p, c, err := s.running(r)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(s.cfg.StateDir, Checkpoints)
	work, err := makeWorkDir(dir, c.Id)
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	path, err := uniqueArchivePath(filepath.Join(dir, "checkpoint-"+p.Name+"_"+p.Namespace+"-"+r.PathValue("container")), time.Now())
	if err != nil {
		return "", err
	}
	// A client disconnect does not cancel the call, because the container is already frozen.
	req := &runtimeapi.CheckpointContainerRequest{ContainerId: c.Id, Location: filepath.Join(work, "archive.tar"), Timeout: max(seconds, minCheckpointTimeoutSeconds)}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), time.Duration(req.Timeout)*time.Second)
	defer cancel()
	if err := s.cfg.Pods.Runtime().CheckpointContainer(ctx, req); err != nil {
		return "", explainCheckpointError(err)
	}
	if err := os.Chmod(req.Location, 0o600); err != nil {
		return "", err
	}
	f, err := os.Open(req.Location)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if err := f.Sync(); err != nil {
		return "", err
	}
	return path, atomicfile.Rename(req.Location, path)
}

// makeWorkDir creates a directory in dir that only root can read, because an archive contains the container's secrets.
// It removes work directories left by a crash.
func makeWorkDir(dir, container string) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), workDirPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	if err != nil {
		return "", err
	}
	work := filepath.Join(dir, workDirPrefix+container)
	return work, os.Mkdir(work, 0o700)
}

// cleanUpCheckpoints resumes containers that a previous noded left frozen, and removes their partial archives.
func (s *Server) cleanUpCheckpoints(ctx context.Context) {
	s.checkpointing <- struct{}{}
	defer func() { <-s.checkpointing }()
	dir := filepath.Join(s.cfg.StateDir, Checkpoints)
	entries, _ := os.ReadDir(dir) // most nodes do not have this directory
	for _, e := range entries {
		id, isWorkDir := strings.CutPrefix(e.Name(), workDirPrefix)
		if !isWorkDir {
			continue
		}
		var err error
		if rt, ok := s.cfg.Pods.Runtime().(containerUnpauser); ok {
			err = rt.Thaw(ctx, id)
		}
		s.log.Warn("a checkpoint was interrupted when noded stopped", "container", id, "err", errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name()))))
	}
}

// containerUnpauser is a runtime that can resume a frozen container.
type containerUnpauser interface {
	Thaw(ctx context.Context, id string) error
}

// uniqueArchivePath appends a timestamp to prefix, advancing it by one second until the path is unused.
func uniqueArchivePath(prefix string, at time.Time) (string, error) {
	for ; ; at = at.Add(time.Second) {
		path := prefix + "-" + at.Format(time.RFC3339) + ".tar"
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return path, nil
		} else if err != nil {
			return "", err
		}
	}
}

// explainCheckpointError adds advice to the runtime's error.
func explainCheckpointError(err error) error {
	text := strings.ToLower(err.Error())
	switch code := status.Code(err); {
	case code == codes.Unimplemented:
		return errors.New("this node's runtime does not support checkpoints: they need containerd 2.0 or newer, and criu")
	case code == codes.DeadlineExceeded:
		return fmt.Errorf("%w: allow more seconds with ?timeout=", err)
	case strings.Contains(text, "criu binary not found"): // containerd may cache the failed lookup
		return fmt.Errorf("%w: on the host, `apt-get install criu` and `systemctl restart containerd`", err)
	}
	return err
}
