package timeline

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// Dir is the timeline's directory, relative to the state directory.
	Dir = "timeline"
	// FormatDir holds version 1 of the format. An incompatible format needs another directory, so that a rollback works.
	FormatDir = Dir + "/v1"

	maxEntryFileBytes = 512 << 10
	maxSamples        = int(7 * 24 * time.Hour / SampleInterval)
	rotatedSuffix     = ".1"
)

// logFile is a file of JSON lines and its rotated predecessor.
type logFile struct {
	path     string // relative to the state directory
	maxBytes int64
	sync     bool
	// shared makes a rotation keep each namespace's share of the older entries.
	shared bool
}

var sampleFile = logFile{path: FormatDir + "/samples.jsonl", maxBytes: 1 << 20}

func entryFile(kind Kind) logFile {
	// An fsync for frequent entries would compete with the Raft log.
	frequent := kind == KindChange || kind == KindAutomation || kind.fromWorkloads()
	return logFile{path: FormatDir + "/" + string(kind) + ".jsonl", maxBytes: maxEntryFileBytes, sync: !frequent, shared: kind.fromWorkloads()}
}

// Append records an entry from a command, whether or not controld is running.
func Append(stateDir string, kind Kind, object, message string) error {
	return appendValues(stateDir, entryFile(kind), []Entry{Entry{Kind: kind, Object: object, Message: message}.stamped()})
}

func appendValues[T any](stateDir string, file logFile, values []T) error {
	var lines []byte
	for _, value := range values {
		line, err := json.Marshal(value)
		if err != nil {
			return fmt.Errorf("encode a line of the timeline: %w", err)
		}
		lines = append(append(lines, line...), '\n')
	}
	if excess := len(lines) - int(file.maxBytes); excess > 0 {
		_, lines, _ = bytes.Cut(lines[excess:], []byte("\n"))
	}
	if err := file.append(stateDir, lines); err != nil {
		return fmt.Errorf("write the timeline in %s: %w", stateDir, err)
	}
	return nil
}

func (l logFile) append(stateDir string, lines []byte) error {
	// Commands run as root in a directory of the controld user, so they must not follow a link out of it.
	root, err := os.OpenRoot(stateDir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll(FormatDir, 0o700); err != nil {
		return err
	}
	lock, err := root.Open(FormatDir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return err
	}
	if info, err := root.Stat(l.path); err == nil && info.Size()+int64(len(lines)) >= l.maxBytes {
		if err := l.rotate(root); err != nil {
			return err
		}
	}
	f, err := root.OpenFile(l.path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := inheritOwner(root, Dir, FormatDir, l.path); err != nil {
		return err
	}
	if err := appendLines(f, lines); err != nil || !l.sync {
		return err
	}
	return f.Sync()
}

// rotate moves the file's lines to its predecessor.
func (l logFile) rotate(root *os.Root) error {
	rotated := l.path + rotatedSuffix
	if !l.shared {
		return root.Rename(l.path, rotated)
	}
	entries, _ := readValues[Entry](root.Name(), l, "") // What cannot be read must not stop the recording.
	slices.Reverse(entries)
	var lines bytes.Buffer
	for _, e := range slices.Backward(fairShare(entries, int(l.maxBytes))) {
		if err := json.NewEncoder(&lines).Encode(e); err != nil {
			return err
		}
	}
	f, err := root.OpenFile(rotated+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	// This file replaces both others, so without the sync, a power cut could lose all entries of the kind.
	_, err = lines.WriteTo(f)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, root.Remove(rotated+".new"))
	}
	if err := inheritOwner(root, rotated+".new"); err != nil {
		return err
	}
	if err := root.Rename(rotated+".new", rotated); err != nil {
		return err
	}
	return root.Remove(l.path)
}

// appendLines starts on a new line even after a torn write, and removes what it wrote if the disk fills up.
func appendLines(f *os.File, lines []byte) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	var last [1]byte
	if n, _ := f.ReadAt(last[:], max(size-1, 0)); n == 1 && last[0] != '\n' {
		lines = append([]byte("\n"), lines...)
	}
	if _, err := f.Write(lines); err != nil {
		return errors.Join(err, f.Truncate(size))
	}
	return nil
}

// inheritOwner gives files that root created to the owner of the state directory.
func inheritOwner(root *os.Root, paths ...string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	info, err := root.Stat(".")
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	for _, path := range paths {
		if err := root.Lchown(path, int(owner.Uid), int(owner.Gid)); err != nil {
			return err
		}
	}
	return nil
}

// Read returns the history in a state directory. It skips what it cannot read, and lists that in Problems.
func Read(stateDir string) History {
	var h History
	for _, kind := range kinds {
		entries, problems := readValues[Entry](stateDir, entryFile(kind), "")
		h.Entries, h.Problems = append(h.Entries, entries...), append(h.Problems, problems...)
	}
	samples, problems := readValues[Sample](stateDir, sampleFile, "")
	h.Samples, h.Problems = newest(samples, maxSamples), append(h.Problems, problems...)
	return h
}

// readValues decodes the lines that contain text.
func readValues[T any](stateDir string, file logFile, text string) (values []T, problems []string) {
	// The current file is read first, so that a concurrent rotation repeats lines instead of hiding them.
	current, err := readFile(stateDir, file.path, file.maxBytes)
	rotated, rotatedErr := readFile(stateDir, file.path+rotatedSuffix, file.maxBytes)
	if err := errors.Join(err, rotatedErr); err != nil {
		problems = append(problems, err.Error())
	}
	damaged := 0
	for _, content := range [][]byte{rotated, current} {
		for line := range bytes.Lines(content) {
			if !bytes.Contains(line, []byte(text)) {
				continue
			}
			var value T
			if json.Unmarshal(line, &value) == nil {
				values = append(values, value)
			} else {
				damaged++
			}
		}
	}
	if damaged > 0 {
		problems = append(problems, fmt.Sprintf("damaged lines in %s were skipped: %d", file.path, damaged))
	}
	return values, problems
}

func readFile(stateDir, path string, maxBytes int64) ([]byte, error) {
	f, err := os.OpenInRoot(stateDir, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxBytes))
}

func newest[T any](values []T, n int) []T { return values[max(len(values)-n, 0):] }
