package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Config has the directory and the limits of an Archive.
type Config struct {
	// PodLogsDir has the logs of living pods.
	PodLogsDir string
	// MaxAge and MaxBytes bound the logs of ended containers. If either is zero, none are kept.
	MaxAge   time.Duration
	MaxBytes int64
	Log      *slog.Logger
}

// Archive implements nodeagent.EndedLogs. It is safe for concurrent use.
type Archive struct {
	cfg   Config
	dir   string
	clock clock
	slots podlogs.Slots
	// These wake the tasks.
	podAdded, runAdded chan struct{}

	// maintenance is held while files are removed or synced, which is slow. The pods' workers never wait for it.
	maintenance sync.Mutex

	// mu guards these fields, and those of each pod and run that change.
	mu   sync.Mutex
	pods map[types.UID]*pod
	runs []*run // oldest first
}

type pod struct {
	ref cri.Ref
	// moving is held while files move to the archive, and while a search opens them. It is locked before Archive.mu.
	moving sync.Mutex

	identity *podlogs.Identity
	// isIdentityUnsaved is set after a failed write, which the next sweep repeats.
	isIdentityUnsaved bool
	// firstSeen is the earliest time at which the pod is known to have been on this node, or zero.
	firstSeen time.Time
	living    bool
	// exits has the ended containers whose logs are still in PodLogsDir. It is replaced, never changed.
	exits map[runID]exitRecord
	runs  []*run
}

// seenAt needs Archive.mu. It ignores a missing time.
func (p *pod) seenAt(t time.Time) {
	if t.Unix() > 0 && (p.firstSeen.IsZero() || t.Before(p.firstSeen)) {
		p.firstSeen = t
	}
}

// runID names one run of a container within its pod.
type runID struct {
	container string
	restart   int
}

// run is an ended container in the archive.
type run struct {
	runID
	pod    *pod
	dir    string
	record exitRecord

	bytes  int64
	synced bool
}

func (a *Archive) enabled() bool { return a.cfg.MaxAge > 0 && a.cfg.MaxBytes > 0 }

func (a *Archive) podDir(p *pod) string { return cri.LogDir(a.dir, p.ref) }

func wake(task chan struct{}) {
	select {
	case task <- struct{}{}:
	default:
	}
}

// Observe notes that a pod is on this node, and how its containers have ended. It does no I/O.
func (a *Archive) Observe(ref cri.Ref, containers []pods.Container) {
	if ref.Name == "" {
		return
	}
	var exits map[runID]exitRecord
	for _, c := range containers {
		if c.State != pods.Exited {
			continue
		}
		if exits == nil {
			exits = map[runID]exitRecord{}
		}
		exits[runID{c.Name, c.Attempt}] = exitOf(c)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.pods[ref.UID]
	if p == nil {
		p = &pod{ref: ref}
		a.pods[ref.UID] = p
	}
	if !p.living {
		wake(a.podAdded)
	}
	p.living, p.exits = true, exits
	p.seenAt(time.Now())
	for _, c := range containers {
		p.seenAt(c.CreatedAt)
	}
}

func exitOf(c pods.Container) exitRecord {
	finished := c.FinishedAt
	if finished.Unix() <= 0 {
		finished = c.CreatedAt
	}
	return exitRecord{Finished: finished, Exit: podlogsapi.Exit{Code: int(c.ExitCode), Reason: c.Reason, Started: c.StartedAt}}
}

// Pods returns the pods for which KeepPod has yet to be called, also those from before a restart.
func (a *Archive) Pods() (refs []cri.Ref) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range a.pods {
		if p.living {
			refs = append(refs, p.ref)
		}
	}
	return refs
}

func (a *Archive) livingPod(uid types.UID) *pod {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.pods[uid]; p != nil && p.living {
		return p
	}
	return nil
}

// KeepContainer moves the logs of an ended container into the archive. It may be repeated after a failure or a crash.
func (a *Archive) KeepContainer(uid types.UID, c pods.Container) {
	p := a.livingPod(uid)
	if p == nil || c.State != pods.Exited || !a.enabled() {
		return
	}
	p.moving.Lock()
	defer p.moving.Unlock()
	a.keep(p, runID{c.Name, c.Attempt}, fmt.Sprintf("%.12s", c.ID), exitOf(c))
}

// KeepPod ends a pod. It moves the logs of the containers that the runtime has lost into the archive.
func (a *Archive) KeepPod(uid types.UID) {
	p := a.livingPod(uid)
	if p == nil {
		return
	}
	p.moving.Lock()
	defer p.moving.Unlock()
	if a.enabled() {
		a.keepLostContainers(p)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	p.living, p.exits = false, nil
	wake(a.runAdded)
}

func (a *Archive) keepLostContainers(p *pod) {
	ids, err := livingRuns(cri.LogDir(a.cfg.PodLogsDir, p.ref))
	if err != nil {
		a.cfg.Log.Warn("cannot keep the logs of a removed pod", "pod", p.ref.Namespace+"/"+p.ref.Name, "err", err)
	}
	for _, id := range ids {
		finished := time.Now()
		if info, err := os.Stat(a.livingLog(p, id)); err == nil {
			finished = info.ModTime()
		}
		a.keep(p, id, "lost"+strconv.FormatInt(finished.Unix(), 10), unknownExit(finished))
	}
}

func (a *Archive) livingLog(p *pod, id runID) string {
	return filepath.Join(cri.LogDir(a.cfg.PodLogsDir, p.ref), id.container, strconv.Itoa(id.restart)+".log")
}

// keep needs p.moving. The suffix distinguishes runs with the same number, as after the runtime has lost its state.
func (a *Archive) keep(p *pod, id runID, suffix string, record exitRecord) {
	a.mu.Lock()
	record.Format, record.Archived, record.PodFirstSeen = format, a.clock.now(), p.firstSeen
	a.mu.Unlock()
	r := &run{runID: id, pod: p, record: record, dir: filepath.Join(a.podDir(p), fmt.Sprintf("%s.%d.%s", id.container, id.restart, suffix))}
	if err := r.moveFiles(a.livingLog(p, id)); err != nil {
		a.cfg.Log.Warn("cannot keep all logs of an ended container", "pod", p.ref.Namespace+"/"+p.ref.Name, "container", id.container, "err", err)
	}
	r.bytes, _ = measure(r.dir)
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.IndexFunc(p.runs, func(old *run) bool { return old.dir == r.dir }); i >= 0 {
		p.runs[i].bytes, p.runs[i].synced = r.bytes, false
	} else {
		p.runs, a.runs = append(p.runs, r), append(a.runs, r)
	}
	wake(a.runAdded)
}

// moveFiles syncs nothing, so that it does not delay the removal of a pod. The next sweep does.
func (r *run) moveFiles(log string) error {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	record, err := json.Marshal(r.record)
	if err != nil {
		return err
	}
	// The logs are worth keeping even if a full disk has no room for the exit code.
	errs := []error{os.WriteFile(filepath.Join(r.dir, exitFile), record, 0o600)}
	rotated, err := rotatedFiles(log)
	errs = append(errs, err)
	for _, path := range append(rotated, log) {
		// The new names do not contain ".log", which is what log collectors look for.
		name := cmp.Or(strings.TrimPrefix(path[len(log):], "."), lastLogName)
		if err := os.Rename(path, filepath.Join(r.dir, name)); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
