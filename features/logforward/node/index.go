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
	"slices"
	"time"

	podlogsnode "github.com/tripod-cluster/tripod/features/podlogs/node"
)

const (
	// headBytes covers the time of a file's first entry, in nanoseconds.
	headBytes = 30
	// maxMisses is the number of scans in a row that must miss a file, because one can miss a file that is being renamed.
	maxMisses = 3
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
	watched map[string]time.Time
	// settled has the directories of ended runs that no longer change.
	settled  map[string]bool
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
	location
	id, head string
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
	for _, file := range x.files {
		file.misses++
	}
	// Files move only from the living to the ended runs, so this order finds a file that moves meanwhile.
	live, err := logs.listLive(func(dir string) { x.watch(dir, modificationTime(dir)) })
	err = errors.Join(err, x.addAll(live), x.addEnded(logs.Ended()))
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
	x.rescan, x.nextScan = x.rescan || err != nil, began.Add(max(pollInterval, scanPauseFactor*time.Since(began)))
	return gone, err
}

// addEnded reads a run's directory only until that has settled, because a node can have 10,000 of them.
func (x *index) addEnded(runs []podlogsnode.EndedRun) (err error) {
	settled := map[string]bool{}
	for _, run := range runs {
		if settled[run.Dir] = x.settled[run.Dir]; settled[run.Dir] {
			continue
		}
		isOld := time.Since(modificationTime(run.Dir)).Abs() > settleTime
		files, listErr := listEnded(run)
		runErr := errors.Join(listErr, x.addAll(files))
		settled[run.Dir], err = isOld && runErr == nil, cmp.Or(err, runErr)
	}
	for _, file := range x.files {
		if settled[file.endedDir] {
			file.misses = 0
		}
	}
	x.settled = settled
	return err
}

// addAll returns the first error.
func (x *index) addAll(files []location) (err error) {
	for _, file := range files {
		if addErr := ignoreMissing(x.add(file)); err == nil {
			err = addErr
		}
	}
	return err
}

func (x *index) add(f location) error {
	opened, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer opened.Close()
	info, err := opened.Stat()
	if err != nil {
		return err
	}
	if info.Size() < headBytes {
		if f.endedDir == "" || time.Since(info.ModTime()).Abs() < settleTime {
			x.watch(f.path, info.ModTime())
		}
		return nil
	}
	head, err := readHead(opened)
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(f.run + head))
	id := hex.EncodeToString(sum[:8])
	file := cmp.Or(x.files[id], &logFile{id: id, head: head})
	file.location, file.misses = f, 0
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

// groupRuns orders the runs by the times in their heads, so that a container's runs usually arrive in order.
func (x *index) groupRuns() {
	x.runs, x.byRun = nil, map[string]*containerRun{}
	for _, file := range slices.SortedFunc(maps.Values(x.files), func(a, b *logFile) int { return cmp.Compare(a.order, b.order) }) {
		if x.byRun[file.run] == nil {
			x.byRun[file.run] = &containerRun{id: file.run, prefix: file.prefix}
			x.runs = append(x.runs, x.byRun[file.run])
		}
		x.byRun[file.run].files = append(x.byRun[file.run].files, file)
	}
	slices.SortFunc(x.runs, func(a, b *containerRun) int { return cmp.Compare(a.files[0].head, b.files[0].head) })
}

// updateSize returns false if the file is no longer at its path.
func (f *logFile) updateSize() (present bool, err error) {
	if f.endedDir != "" && time.Since(f.modified).Abs() > settleTime {
		return true, nil
	}
	info, err := os.Stat(f.path)
	if err != nil || !os.SameFile(info, f.info) {
		return false, ignoreMissing(err)
	}
	f.size, f.modified = info.Size(), info.ModTime()
	return true, nil
}
