package node

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

const (
	format       = 1
	ageFile      = "age.json"
	identityFile = "identity.json"
	exitFile     = "exit.json"
	// lastLogName sorts after the rotated files, whose names are times.
	lastLogName = "last"
	// blockBytes is what a directory, or the last part of a file, is assumed to occupy.
	blockBytes = 4 << 10
)

type ageRecord struct {
	Format int           `json:"format"`
	Age    time.Duration `json:"ageNanoseconds"`
}

type identityRecord struct {
	Format int `json:"format"`
	podlogs.Identity
}

type exitRecord struct {
	Format   int             `json:"format"`
	Exit     podlogsapi.Exit `json:"exit"`
	Finished time.Time       `json:"finished"`
	// Archived is a reading of the archive's clock.
	Archived time.Duration `json:"archivedNanoseconds"`
	// PodFirstSeen carries pod.firstSeen over a restart.
	PodFirstSeen time.Time `json:"podFirstSeen,omitzero"`
}

func unknownExit(finished time.Time) exitRecord {
	return exitRecord{Format: format, Finished: finished, Exit: podlogsapi.Exit{Code: podlogsapi.UnknownExitCode}}
}

// clock counts the time for which noded has run, so that a jump of the host's clock expires nothing.
type clock struct {
	base    time.Duration
	started time.Time
}

func (c clock) now() time.Duration { return c.base + time.Since(c.started) }

// Dir returns the directory of the archive. If podLogsDir is a mount of its own, the archive is hidden in it instead.
func Dir(podLogsDir string) string { return podLogsDir + "-ended" }

// chooseDir returns a directory into which the logs can be renamed.
func chooseDir(podLogsDir string) string {
	inside, beside := filepath.Join(podLogsDir, ".ended"), Dir(podLogsDir)
	if _, err := os.Stat(inside); err == nil {
		return inside
	}
	// A btrfs subvolume is not a mount, but has a device number of its own.
	if _, err := os.Stat(podLogsDir); err == nil && !sameDevice(podLogsDir, filepath.Dir(beside)) {
		return inside
	}
	// The kernel compares the mounts of the two directories before it looks for the file, so this renames nothing.
	const missing = ".missing"
	if errors.Is(syscall.Rename(filepath.Join(podLogsDir, missing), filepath.Join(filepath.Dir(beside), missing)), syscall.EXDEV) {
		return inside
	}
	return beside
}

// Open loads the archive. It logs what it cannot read, because old logs must not keep a node from running its pods.
func Open(cfg Config) *Archive {
	a := &Archive{
		cfg: cfg, dir: chooseDir(cfg.PodLogsDir), pods: map[types.UID]*pod{}, clock: clock{started: time.Now()},
		podAdded: make(chan struct{}, 1), runAdded: make(chan struct{}, 1), slots: podlogs.Slots{Total: 4, PerNamespace: 1},
	}
	if err := a.load(); err != nil {
		cfg.Log.Warn("cannot read all logs of ended containers", "dir", a.dir, "err", err)
	}
	return a
}

func (a *Archive) load() error {
	if age := (ageRecord{}); readRecord(filepath.Join(a.dir, ageFile), &age) && age.Format == format {
		a.clock.base = age.Age
	}
	entries, err := readDir(a.dir)
	errs := []error{err}
	for _, entry := range entries {
		if parts := strings.Split(entry.Name(), "_"); entry.IsDir() && len(parts) == 3 {
			errs = append(errs, a.loadPod(cri.Ref{Namespace: parts[0], Name: parts[1], UID: types.UID(parts[2])}))
		}
	}
	slices.SortStableFunc(a.runs, func(x, y *run) int { return cmp.Compare(x.record.Archived, y.record.Archived) })
	if len(a.runs) > 0 {
		a.clock.base = max(a.clock.base, a.runs[len(a.runs)-1].record.Archived)
	}
	return errors.Join(errs...)
}

func (a *Archive) loadPod(ref cri.Ref) error {
	_, err := os.Stat(cri.LogDir(a.cfg.PodLogsDir, ref))
	p := &pod{ref: ref, living: err == nil}
	a.pods[ref.UID] = p
	if stored := (identityRecord{}); readRecord(filepath.Join(a.podDir(p), identityFile), &stored) && stored.Format == format {
		p.identity = &stored.Identity
	}
	entries, err := readDir(a.podDir(p))
	for _, entry := range entries {
		parts := strings.Split(entry.Name(), ".")
		if !entry.IsDir() || len(parts) != 3 {
			continue
		}
		restart, err := strconv.Atoi(parts[1])
		if err != nil {
			continue
		}
		r := &run{runID: runID{parts[0], restart}, pod: p, dir: filepath.Join(a.podDir(p), entry.Name()), synced: true}
		var modified time.Time
		r.bytes, modified = measure(r.dir)
		if !readRecord(filepath.Join(r.dir, exitFile), &r.record) || r.record.Format != format {
			// A power cut or a full disk has lost the record. The next sweep writes this one.
			r.record, r.synced = unknownExit(modified), false
			r.record.Archived = a.clock.base
		}
		p.seenAt(r.record.PodFirstSeen)
		p.runs, a.runs = append(p.runs, r), append(a.runs, r)
	}
	return err
}

// readRecord returns false if the file is missing or damaged.
func readRecord[T ageRecord | identityRecord | exitRecord](path string, record *T) bool {
	data, err := os.ReadFile(path)
	return err == nil && json.Unmarshal(data, record) == nil
}

func writeRecord[T ageRecord | identityRecord | exitRecord](path string, record T) error {
	data, err := json.Marshal(record)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(data), 0o600)
}

// readDir treats a missing directory as empty.
func readDir(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

// measure returns the space that a run's directory occupies, and the time of its last write.
func measure(dir string) (size int64, modified time.Time) {
	size, modified = blockBytes, time.Unix(0, 0)
	entries, _ := os.ReadDir(dir) // A search reports a directory that cannot be read.
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil {
			continue
		}
		size += (info.Size() + blockBytes - 1) / blockBytes * blockBytes
		if info.ModTime().After(modified) {
			modified = info.ModTime()
		}
	}
	return size, modified
}

// livingRuns lists the runs that have a file in a pod's directory in PodLogsDir.
func livingRuns(podDir string) (ids []runID, err error) {
	containers, err := readDir(podDir)
	if err != nil {
		return nil, err
	}
	for _, container := range containers {
		if !container.IsDir() {
			continue
		}
		files, err := readDir(filepath.Join(podDir, container.Name()))
		if err != nil {
			return ids, err
		}
		for _, file := range files {
			number, _, isLog := strings.Cut(file.Name(), ".log")
			if restart, err := strconv.Atoi(number); isLog && err == nil {
				ids = append(ids, runID{container.Name(), restart})
			}
		}
	}
	return slices.Compact(ids), nil
}

// rotatedFiles returns the older files of a log, oldest first.
func rotatedFiles(log string) ([]string, error) {
	paths, err := filepath.Glob(log + ".*")
	if err != nil {
		return nil, fmt.Errorf("list the rotated files of %s: %w", log, err)
	}
	return paths, nil
}
