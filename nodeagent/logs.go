package nodeagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
)

const (
	houseEvery  = 10 * time.Second
	imagesEvery = 5 * time.Minute

	// The defaults of Config.ContainerLogMaxSize and Config.ContainerLogMaxFiles.
	maxLogSize  = 10 << 20 // bytes at which a container's log is rotated
	maxLogFiles = 5        // of one container instance, the one being written included
)

// keepHouse rotates logs and removes images nobody uses, until ctx ends.
func (a *Agent) keepHouse(ctx context.Context) {
	tick := aligned.Tick(ctx, houseEvery)
	var collected time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if err := a.logs.rotateLogs(ctx); err != nil && ctx.Err() == nil {
			a.cfg.Logger.Warn("cannot rotate container logs", "err", err)
		}
		if time.Since(collected) < imagesEvery {
			continue
		}
		collected = time.Now()
		a.images.collectGarbage(ctx, false)
	}
}

// containerLogs rotates container logs and maintains the symlinks that log collectors read.
type containerLogs struct {
	podLogsDir, logLinksDir string
	maxSize                 int64
	maxFiles                int
	ended                   EndedLogs
	runtime                 *cri.Client
	log                     *slog.Logger
}

func (cl *containerLogs) rotateLogs(ctx context.Context) error {
	list, err := cl.runtime.ListContainers(ctx, &runtimeapi.ContainerFilter{State: &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING}})
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	var errs []error
	for _, c := range list {
		ref, ok := cri.RefOf(c.Labels)
		if !ok || ref.Namespace == "" {
			continue
		}
		path := filepath.Join(cri.LogDir(cl.podLogsDir, ref), c.GetMetadata().GetName(), fmt.Sprintf("%d.log", c.GetMetadata().GetAttempt()))
		fi, err := os.Stat(path)
		switch {
		case errors.Is(err, os.ErrNotExist):
			// The log was deleted, or noded stopped in the middle of a rotation. The runtime still writes to
			// the old file, which nothing would read or limit.
			err = cl.runtime.ReopenContainerLog(ctx, c.Id)
		case err != nil || fi.Size() < cl.maxSize:
			continue
		default:
			err = cl.rotate(ctx, path, c.Id)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("container %s of pod %s/%s: %w", c.GetMetadata().GetName(), ref.Namespace, ref.Name, err))
		}
	}
	return errors.Join(errs...)
}

// rotate puts a log aside under a name with the time and has the runtime begin
// a new one. If the runtime does not, the old one is put back.
func (cl *containerLogs) rotate(ctx context.Context, path, id string) error {
	old, err := filepath.Glob(path + ".*")
	if err != nil {
		return err
	}
	slices.SortFunc(old, func(x, y string) int { return cmp.Compare(y, x) }) // the newest first: names are times
	for _, f := range old[min(len(old), cl.maxFiles-2):] {
		if err := os.Remove(f); err != nil {
			return err
		}
	}
	last := ""
	if len(old) > 0 {
		last = strings.TrimPrefix(old[0], path+".")
	}
	aside := path + "." + rotatedName(time.Now(), last)
	if err := os.Rename(path, aside); err != nil {
		return err
	}
	if err := cl.runtime.ReopenContainerLog(ctx, id); err != nil {
		return errors.Join(fmt.Errorf("reopen log: %w", err), os.Rename(aside, path))
	}
	return nil
}

// rotatedFormat is kubelet's suffix. time.Parse also accepts the milliseconds that earlier releases appended.
const rotatedFormat = "20060102-150405"

// rotatedName is the time, or just after last where the clock was set back since:
// by their names, the oldest are removed first.
func rotatedName(now time.Time, last string) string {
	if t, err := time.Parse(rotatedFormat, last); err == nil && !t.Before(now.UTC().Truncate(time.Second)) {
		now = t.Add(time.Second)
	}
	return now.UTC().Format(rotatedFormat)
}

// openLogs makes the directories of logs, which log collectors look for, and lets
// others than root into those that version 1 of noded made: its umask had closed them.
func (cl *containerLogs) openLogs() {
	dirs := []string{cl.logLinksDir, cl.podLogsDir}
	for _, d := range dirs {
		if err := podfiles.MakeDir(d); err != nil {
			cl.log.Warn("cannot create the log directory", "path", d, "err", err)
		}
	}
	for _, pod := range subdirectories(cl.podLogsDir) {
		if !strings.HasPrefix(filepath.Base(pod), ".") { // A hidden directory can have the logs of ended containers.
			dirs = append(append(dirs, pod), subdirectories(pod)...)
		}
	}
	for _, d := range dirs {
		if fi, err := os.Lstat(d); err != nil || !fi.IsDir() || fi.Mode().Perm() != 0o700 {
			continue
		}
		if err := os.Chmod(d, 0o755); err != nil {
			cl.log.Warn("cannot make the log directory readable for non-root users", "path", d, "err", err)
		}
	}
}

func subdirectories(dir string) []string {
	entries, _ := os.ReadDir(dir)
	var out []string
	for _, e := range entries {
		if e.IsDir() {
			out = append(out, filepath.Join(dir, e.Name()))
		}
	}
	return out
}

// linkName is the name of a container's log in LogLinksDir, as log collectors
// expect it.
func (cl *containerLogs) linkName(r cri.Ref, container, id string) string {
	base := r.Name + "_" + r.Namespace + "_" + container + "-" + id
	if len(base) > 251 {
		base = base[:251]
	}
	return filepath.Join(cl.logLinksDir, base+".log")
}

func (cl *containerLogs) linkLog(r cri.Ref, container, id, target string) {
	name := cl.linkName(r, container, id)
	err := podfiles.MakeDir(cl.logLinksDir)
	if err == nil {
		err = os.Symlink(target, name)
	}
	if err != nil && !errors.Is(err, os.ErrExist) {
		cl.log.Warn("cannot create the container log symlink", "path", name, "err", err)
	}
}

func (cl *containerLogs) unlinkLog(r cri.Ref, container, id string) {
	if err := os.Remove(cl.linkName(r, container, id)); err != nil && !errors.Is(err, os.ErrNotExist) {
		cl.log.Warn("cannot remove the container log symlink", "err", err)
	}
}

// unlinkLogs removes what links into a pod's log directory.
func (cl *containerLogs) unlinkLogs(r cri.Ref) {
	if r.Name == "" {
		return
	}
	links, _ := filepath.Glob(filepath.Join(cl.logLinksDir, r.Name+"_"+r.Namespace+"_*.log"))
	for _, l := range links {
		target, err := os.Readlink(l)
		if err == nil && strings.HasPrefix(target, cri.LogDir(cl.podLogsDir, r)+"/") {
			_ = os.Remove(l) // the next pod of the name goes over it again
		}
	}
}
