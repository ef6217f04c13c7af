package applications

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// writeTracker knows which files a process has written to and not yet closed. A copy that stalls between two documents
// leaves a valid file, and the documents that are still missing would be pruned.
type writeTracker struct {
	inotifyFD            int
	dirByWatchDescriptor map[int]string // by inotify watch descriptor
	files                map[string]openFile
}

type openFile struct {
	openCount int
	written   bool
}

func newWriteTracker() (*writeTracker, error) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	return &writeTracker{inotifyFD: fd, dirByWatchDescriptor: map[int]string{}, files: map[string]openFile{}}, nil
}

func (w *writeTracker) close() { _ = unix.Close(w.inotifyFD) }

// watch adds a directory, or does nothing if it is watched already or cannot be.
func (w *writeTracker) watch(dir string) {
	if wd, err := unix.InotifyAddWatch(w.inotifyFD, dir, unix.IN_OPEN|unix.IN_MODIFY|unix.IN_CLOSE|unix.IN_MOVE|unix.IN_DELETE); err == nil {
		w.dirByWatchDescriptor[wd] = dir
	}
}

// readInotifyEvents consumes the events that the kernel has queued.
func (w *writeTracker) readInotifyEvents() {
	buffer := make([]byte, 16<<10)
	for {
		n, err := unix.Read(w.inotifyFD, buffer)
		if err != nil || n <= 0 {
			return
		}
		// Each event is a struct inotify_event (wd, mask, cookie, len) and a name that is padded with zeros.
		for events := buffer[:n]; len(events) >= unix.SizeofInotifyEvent; {
			wd, mask := int(int32(binary.NativeEndian.Uint32(events))), binary.NativeEndian.Uint32(events[4:])
			end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(events[12:]))
			w.handleInotifyEvent(wd, mask, string(bytes.TrimRight(events[unix.SizeofInotifyEvent:end], "\x00")))
			events = events[end:]
		}
	}
}

func (w *writeTracker) handleInotifyEvent(wd int, mask uint32, name string) {
	path := filepath.Join(w.dirByWatchDescriptor[wd], name)
	file := w.files[path]
	switch {
	case mask&unix.IN_Q_OVERFLOW != 0:
		clear(w.files)
		return
	case mask&unix.IN_IGNORED != 0:
		delete(w.dirByWatchDescriptor, wd)
		return
	case mask&unix.IN_ISDIR != 0:
		return
	case mask&unix.IN_OPEN != 0:
		file.openCount++
	case mask&unix.IN_MODIFY != 0: // Setting the modification time causes this event too, without an open file.
		file.written = file.openCount > 0
	case mask&unix.IN_CLOSE_NOWRITE != 0:
		file.openCount--
	default: // The writer closed the file, or the name now belongs to another file or to none.
		file = openFile{}
	}
	if w.files[path] = file; file.openCount <= 0 {
		delete(w.files, path)
	}
}

func (w *writeTracker) beingWritten(path string) bool { return w.files[filepath.Clean(path)].written }
