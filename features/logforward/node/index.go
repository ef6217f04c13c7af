package node

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// headBytes covers the time of a file's first entry, in nanoseconds.
	headBytes = 30
	// maxMisses is the number of scans in a row that must miss a file, because one can miss a file that is being renamed.
	maxMisses = 2
	// recentChange is how long a directory's time is not trusted, because a second change can get the same one.
	recentChange = 2 * time.Second
	// settleTime is how long the runtime may still write to the log of an ended container.
	settleTime = time.Minute
	// scanPauseFactor keeps the scans below 5% of a CPU, however many logs the node has.
	scanPauseFactor = 20
)

// index lists the log files. While no container starts or ends, keeping it current costs one stat per directory.
type index struct {
	files map[string]*logFile // by ID
	// runs has the oldest first.
	runs  []*containerRun
	byRun map[string]*containerRun
	// watched has the modification times of the directories, and of the files that have no entry yet.
	watched  map[string]time.Time
	rescan   bool
	nextScan time.Time
	scans    int
}

// containerRun is the log of a container from one start to its exit.
type containerRun struct {
	id, prefix string
	files      []*logFile // the oldest first
}

type logFile struct {
	File
	id, head string
	ended    bool
	info     fs.FileInfo
	size     int64
	modified time.Time
	// readSize is the size at which the file was read to its end. It exceeds the offset if the last entry is incomplete.
	readSize int64
	misses   int
}

func (x *index) hasRun(id string) bool { return x.byRun[id] != nil }

func (x *index) isOutdated() bool {
	if time.Now().Before(x.nextScan) {
		return false
	}
	for path, modified := range x.watched {
		if !modificationTime(path).Equal(modified) {
			return true
		}
	}
	return x.rescan || x.scans <= maxMisses
}

func modificationTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

func (x *index) watch(path string, modified time.Time) {
	x.watched[path] = modified
	x.rescan = x.rescan || time.Since(modified).Abs() < recentChange
}

// scan lists the files again, and returns those that have been deleted.
func (x *index) scan(logs Logs) (gone []*logFile, err error) {
	began := time.Now()
	if x.files == nil {
		x.files = map[string]*logFile{}
	}
	x.watched, x.rescan = map[string]time.Time{}, false
	known := map[string]*logFile{}
	for _, file := range x.files {
		known[file.Path] = file
		file.misses++
	}
	// Files move only from the first list to the second, so this order finds each at least once.
	live, liveErr := logs.listLive(func(dir string) { x.watch(dir, modificationTime(dir)) })
	ended, endedErr := logs.Ended()
	err = cmp.Or(liveErr, endedErr)
	for i, file := range slices.Concat(live, ended) {
		if addErr := ignoreMissing(x.add(file, i >= len(live), known[file.Path])); err == nil {
			err = addErr
		}
	}
	for id, file := range x.files {
		if file.misses >= maxMisses && err == nil {
			delete(x.files, id)
			gone = append(gone, file)
		} else if file.misses > 0 {
			x.rescan = true
		}
	}
	x.groupRuns()
	x.scans++
	x.rescan, x.nextScan = x.rescan || err != nil, time.Now().Add(scanPauseFactor*time.Since(began))
	return gone, err
}

// add takes the file that the previous scan found at the same path, or nil.
func (x *index) add(f File, ended bool, previous *logFile) error {
	info, err := os.Stat(f.Path)
	if err != nil {
		return err
	}
	if previous != nil && os.SameFile(previous.info, info) && info.ModTime().Equal(previous.modified) {
		previous.misses = 0
		return nil
	}
	opened, err := os.Open(f.Path)
	if err != nil {
		return err
	}
	defer opened.Close()
	if info, err = opened.Stat(); err != nil {
		return err
	}
	if info.Size() < headBytes {
		if !ended || time.Since(info.ModTime()).Abs() < settleTime {
			x.watch(f.Path, info.ModTime())
		}
		return nil
	}
	head, err := readHead(opened)
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(runID(f) + head))
	id := hex.EncodeToString(sum[:8])
	file := cmp.Or(x.files[id], &logFile{id: id, head: head})
	file.File, file.ended, file.misses = f, ended, 0
	file.info, file.size, file.modified = info, info.Size(), info.ModTime()
	x.files[id] = file
	return nil
}

func readHead(file io.ReaderAt) (string, error) {
	var head [headBytes]byte
	n, err := file.ReadAt(head[:], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return string(head[:n]), nil
}

func runID(f File) string {
	restarts, _, _ := strings.Cut(filepath.Base(f.Path), ".")
	return f.PodUID + "/" + f.Container + "/" + restarts
}

// groupRuns orders the files by the times in their heads.
func (x *index) groupRuns() {
	x.runs, x.byRun = nil, map[string]*containerRun{}
	for _, file := range slices.SortedFunc(maps.Values(x.files), func(a, b *logFile) int { return cmp.Compare(a.head, b.head) }) {
		id := runID(file.File)
		if x.byRun[id] == nil {
			x.byRun[id] = &containerRun{id: id, prefix: file.Namespace + "/" + file.Pod + "/" + file.Container + ": "}
			x.runs = append(x.runs, x.byRun[id])
		}
		x.byRun[id].files = append(x.byRun[id].files, file)
	}
}

// updateSize returns false if the file is no longer at its path.
func (f *logFile) updateSize() (present bool, err error) {
	if f.ended && time.Since(f.modified).Abs() > settleTime {
		return true, nil
	}
	info, err := os.Stat(f.Path)
	if err != nil || !os.SameFile(info, f.info) {
		return false, ignoreMissing(err)
	}
	f.size, f.modified = info.Size(), info.ModTime()
	return true, nil
}
