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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

const (
	// Checkpoints is the directory of their archives in noded's state directory.
	Checkpoints = "checkpoints"
	// leastCheckpoint is the seconds that a checkpoint has where the caller names no more, as with kubelet.
	leastCheckpoint = 120
	// unfinished begins the name of the directory in which an archive is written; the container's ID follows.
	unfinished = ".unfinished-"
)

// checkpoint writes a running container's memory and files to an archive on the host. Its status codes are kubelet's.
func (s *Server) checkpoint(w http.ResponseWriter, r *http.Request) {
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
		s.log.Warn("node API: no checkpoint", "pod", p.Namespace+"/"+p.Name, "container", name, "err", err)
		writeError(w, fail(http.StatusInternalServerError, "checkpointing of %s/%s/%s failed (%w)", p.Namespace, p.Name, name, err))
		return
	}
	s.log.Info("node API: checkpoint written", "pod", p.Namespace+"/"+p.Name, "container", name, "path", path)
	writeJSON(w, map[string][]string{"items": {path}})
}

func (s *Server) writeCheckpoint(r *http.Request, seconds int64) (string, error) {
	if seconds < 0 {
		return "", fmt.Errorf("a timeout of %d seconds is less than none", seconds)
	}
	// One at a time: containerd has one working directory for all of a container's.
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
	work, err := workDir(dir, c.Id)
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	path, err := freeName(filepath.Join(dir, "checkpoint-"+p.Name+"_"+p.Namespace+"-"+r.PathValue("container")), time.Now())
	if err != nil {
		return "", err
	}
	// A caller who hangs up ends nothing: the container is frozen by then.
	req := &runtimeapi.CheckpointContainerRequest{ContainerId: c.Id, Location: filepath.Join(work, "archive.tar"), Timeout: max(seconds, leastCheckpoint)}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), time.Duration(req.Timeout)*time.Second)
	defer cancel()
	if err := s.cfg.Pods.Runtime().CheckpointContainer(ctx, req); err != nil {
		return "", noCheckpoint(err)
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

// workDir makes a directory in dir that root alone reads, since an archive has all secrets of its container. It removes
// those that a crash left.
func workDir(dir, container string) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), unfinished) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	if err != nil {
		return "", err
	}
	work := filepath.Join(dir, unfinished+container)
	return work, os.Mkdir(work, 0o700)
}

// finishCheckpoints lets the containers run on that an earlier noded left frozen, and removes what it had written of them.
func (s *Server) finishCheckpoints(ctx context.Context) {
	s.checkpointing <- struct{}{}
	defer func() { <-s.checkpointing }()
	dir := filepath.Join(s.cfg.StateDir, Checkpoints)
	entries, _ := os.ReadDir(dir) // most nodes have none
	for _, e := range entries {
		id, left := strings.CutPrefix(e.Name(), unfinished)
		if !left {
			continue
		}
		var err error
		if rt, can := s.cfg.Pods.Runtime().(thawer); can {
			err = rt.Thaw(ctx, id)
		}
		s.log.Warn("a checkpoint was cut off by noded's end", "container", id, "err", errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name()))))
	}
}

// thawer is a runtime that lets a frozen container run on.
type thawer interface {
	Thaw(ctx context.Context, id string) error
}

// freeName ends a path with the time, or with the next second that no earlier archive has.
func freeName(begin string, at time.Time) (string, error) {
	for ; ; at = at.Add(time.Second) {
		path := begin + "-" + at.Format(time.RFC3339) + ".tar"
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return path, nil
		} else if err != nil {
			return "", err
		}
	}
}

// noCheckpoint adds the next step to the runtime's error.
func noCheckpoint(err error) error {
	text := strings.ToLower(err.Error())
	switch code := status.Code(err); {
	case code == codes.Unimplemented:
		return errors.New("this node's runtime makes no checkpoints: they need containerd 2.0 or newer, and criu")
	case code == codes.DeadlineExceeded:
		return fmt.Errorf("%w: give it more seconds with ?timeout=", err)
	case strings.Contains(text, "criu binary not found"): // containerd may look only once
		return fmt.Errorf("%w: on the host, `apt-get install criu` and `systemctl restart containerd`", err)
	}
	return err
}
