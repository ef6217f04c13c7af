package node

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/podlogs"
)

// logFile is an open file, which a rotation or a move to the archive cannot take from a search.
type logFile struct {
	file *os.File
	info fs.FileInfo
	// firstTime is that of its first entry, or 0.
	firstTime int64
}

func (f logFile) content() io.Reader { return io.NewSectionReader(f.file, 0, f.info.Size()) }

func (f logFile) isOutside(w podlogs.Window) bool {
	return f.info.Size() == 0 || isOutside(w, f.firstTime, f.info.ModTime().UnixNano())
}

// logFiles are the files of one run, oldest first.
type logFiles []logFile

// add ignores a file that has been removed, or that is already open under another name.
func (files *logFiles) add(path string) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil || slices.ContainsFunc(*files, func(f logFile) bool { return os.SameFile(f.info, info) }) {
		return errors.Join(err, file.Close())
	}
	var start [maxTimeBytes]byte
	n, _ := file.ReadAt(start[:], 0) // The scan reports a file that cannot be read.
	*files = append(*files, logFile{file: file, info: info, firstTime: entryTime(start[:n])})
	return nil
}

func (files logFiles) close() {
	for _, f := range files {
		_ = f.file.Close() // It was only read.
	}
}

// lastTime returns the time of the last entry, or 0. It overwrites the buffer.
func (files logFiles) lastTime(buffer []byte) int64 {
	if len(files) == 0 {
		return 0
	}
	const longestEntry = 17 << 10 // with containerd's default settings
	f := files[len(files)-1]
	n, _ := f.file.ReadAt(buffer[:min(len(buffer), longestEntry)], max(0, f.info.Size()-longestEntry)) // Without the time, only the order suffers.
	return lastEntryTime(buffer[:n])
}

// openLiving opens the newest file first, so that a concurrent rotation hides none. The caller must close the result,
// also after an error.
func openLiving(log string) (files logFiles, err error) {
	errs := []error{files.add(log)}
	rotated, err := rotatedFiles(log)
	for _, path := range slices.Backward(rotated) {
		errs = append(errs, files.add(path))
	}
	slices.Reverse(files)
	return files, errors.Join(append(errs, err)...)
}

// openArchived is like openLiving, for the directory of a run.
func openArchived(dir string) (files logFiles, err error) {
	entries, err := readDir(dir)
	errs := []error{err}
	for _, entry := range entries {
		if !strings.Contains(entry.Name(), exitFile) { // This also excludes its temporary file.
			errs = append(errs, files.add(filepath.Join(dir, entry.Name())))
		}
	}
	return files, errors.Join(errs...)
}
