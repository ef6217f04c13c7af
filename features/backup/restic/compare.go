package restic

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// MismatchError means that restored data differs from its snapshot.
type MismatchError struct {
	// Difference never has the name of a file.
	Difference string
	// Path is empty unless the difference is in one file.
	Path string
}

func (e *MismatchError) Error() string {
	if e.Path == "" {
		return e.Difference
	}
	return fmt.Sprintf("%s: %q", e.Difference, shortenMiddle(e.Path))
}

const otherContents = "a restored file has other contents than the saved one"

// comparison compares a restored volume with its snapshot. Its memory does not grow with the number of files.
type comparison struct {
	*Files
	root *os.File
	live bool
}

// CompareVolume returns a MismatchError unless a directory that RestoreVolume has filled has the snapshot's files and no others,
// with their types, owners, modes, sizes, modification times and contents. live is as in VolumeOptions.
//
// restic cannot name every file, so it compares no contents below a path of over maxPathBytes, and only the contents and
// the number of the files whose names are not UTF-8.
func (r Repository) CompareVolume(ctx context.Context, snapshot, dir string, live bool) error {
	files, err := r.OpenFiles(ctx, snapshot)
	if err != nil {
		return err
	}
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	c := comparison{Files: files, root: root, live: live}
	if err := c.compareEntries(ctx); err != nil || c.empty {
		return err
	}
	if err := c.compareContents(ctx); err != nil {
		return err
	}
	return c.comparePacked(ctx)
}

// listedNode is a line of `restic ls`.
type listedNode struct {
	treeNode
	Path string `json:"path"`
}

// isUncertain reports whether a pod may have moved or deleted what the supplement describes before restic read it.
func (c comparison) isUncertain() bool { return c.live && len(c.moved)+len(c.packed) > 0 }

func (c comparison) compareEntries(ctx context.Context) error {
	saved := len(c.packedAt)
	list := func(w io.Writer) error {
		return c.repository.run(ctx, command{args: []string{"ls", "--no-lock", c.snapshot}, stdout: w})
	}
	err := consume(list, func(lines io.Reader) error {
		for decoder := json.NewDecoder(lines); ; {
			var node listedNode
			if err := decoder.Decode(&node); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			name, isRestored := c.restoredPath(node.Path)
			if !isRestored {
				continue
			}
			saved++
			if err := c.compareEntry(name, node.treeNode); err != nil {
				return err
			}
		}
	})
	if err != nil || c.isUncertain() {
		return err
	}
	restored, err := countEntries(ctx, c.root)
	if err != nil || restored == saved {
		return err
	}
	return &MismatchError{Difference: fmt.Sprintf("the restored volume has %d files and directories, but %d were saved", restored, saved)}
}

// restoredPath is the inverse of locate. It returns false for what a restore does not leave in the volume.
func (c comparison) restoredPath(listed string) (string, bool) {
	name := strings.TrimPrefix(listed, "/")
	parts := strings.SplitN(name, "/", 4) // In the supplement, these are its name, a holder, a moved directory and the rest.
	if name == "" || c.empty {
		return "", false
	}
	if parts[0] != c.supplement {
		return name, true
	}
	for _, e := range c.moved {
		if len(parts) >= 3 && parts[1] == e.Holder {
			return path.Join(string(e.Path), path.Join(parts[3:]...)), !c.isUncertain()
		}
	}
	return "", false
}

var fileTypes = map[string]uint32{
	"file": unix.S_IFREG, "dir": unix.S_IFDIR, "symlink": unix.S_IFLNK, "dev": unix.S_IFBLK, "chardev": unix.S_IFCHR, "fifo": unix.S_IFIFO,
}

func (c comparison) compareEntry(name string, saved treeNode) error {
	if strings.Contains(name, "\uFFFD") { // restic lists this in place of a byte that is not UTF-8.
		return nil
	}
	stat, err := statBelow(c.root, name)
	if hasVanished(err) {
		return &MismatchError{Difference: "a saved file is missing from the restored volume", Path: name}
	}
	if err != nil {
		return &fs.PathError{Op: "stat", Path: shortenMiddle(name), Err: err}
	}
	isFile := saved.Type == "file"
	var differs string
	switch {
	case stat.Mode&unix.S_IFMT != fileTypes[saved.Type]:
		differs = "type"
	case c.live && saved.Type != "dir" && stat.Nlink > 1: // Its names were read at different times.
	case stat.Uid != saved.UID || stat.Gid != saved.GID:
		differs = "owner"
	case saved.Type != "symlink" && stat.Mode&^unix.S_IFMT != saved.unixMode():
		differs = "mode"
	case isFile && stat.Size != saved.Size:
		differs = "size"
	case isFile && isOrdinaryTime(saved.Modified) && !saved.Modified.Equal(time.Unix(stat.Mtim.Unix())):
		differs = "modification time"
	}
	if differs == "" {
		return nil
	}
	return &MismatchError{Difference: "a restored file has another " + differs + " than the saved one", Path: name}
}

// isOrdinaryTime reports whether restic and every file system can store a time.
func isOrdinaryTime(t time.Time) bool { return t.Unix() >= 0 && t.Unix() < 1<<31 }

func statBelow(root *os.File, path string) (stat unix.Stat_t, _ error) {
	parent, name, err := openParent(root, path)
	if err != nil {
		return stat, err
	}
	defer parent.Close()
	err = unix.Fstatat(int(parent.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW)
	return stat, err
}

// countEntries counts the names at all levels below a directory.
func countEntries(ctx context.Context, dir *os.File) (count int, _ error) {
	for ctx.Err() == nil {
		entries, err := dir.ReadDir(1024)
		if errors.Is(err, io.EOF) {
			return count, nil
		}
		if err != nil {
			return 0, err
		}
		for _, e := range entries {
			if count++; !e.IsDir() {
				continue
			}
			child, err := openBelow(dir, e.Name(), unix.O_RDONLY|unix.O_DIRECTORY)
			if err != nil {
				return 0, &fs.PathError{Op: "open", Path: shortenMiddle(e.Name()), Err: err}
			}
			below, err := countEntries(ctx, child)
			if err := errors.Join(err, child.Close()); err != nil {
				return 0, err
			}
			count += below
		}
	}
	return 0, context.Cause(ctx)
}

// compareContents asks restic which files another restore would write. restic compares them with the hashes in the snapshot,
// so it downloads no data.
func (c comparison) compareContents(ctx context.Context) error {
	dryRun := restoreCommand(c.snapshot, c.root.Name(), []string{"--dry-run", "--overwrite=always", "--verbose=2"})
	if c.supplement != "" {
		dryRun.args = append(dryRun.args, "--exclude=/"+c.supplement)
	}
	var mismatch error
	progress := newProgressMeter(c.repository.Progress, 0)
	dryRun.stdout = &lineWriter{handle: func(line []byte) {
		var m struct {
			message
			Action string `json:"action"`
			Item   string `json:"item"`
			Size   int64  `json:"size"`
		}
		if json.Unmarshal(line, &m) != nil {
			return
		}
		if m.Type == "status" {
			progress.advance(m.BytesRestored+m.BytesSkipped, m.TotalBytes)
		}
		isUnreadable := m.Action == "restored" && m.Size > 0 && len(m.Item) <= maxPathBytes
		if mismatch == nil && (m.Action == "updated" || isUnreadable) {
			mismatch = &MismatchError{Difference: otherContents, Path: strings.TrimPrefix(m.Item, "/")}
		}
	}}
	if err := c.repository.run(ctx, dryRun); err != nil {
		return err
	}
	return mismatch
}

// comparePacked compares the sparse files of the supplement. It does not read their holes.
func (c comparison) comparePacked(ctx context.Context) error {
	if len(c.packed) == 0 || c.isUncertain() {
		return nil
	}
	return c.readSupplement(ctx, packedName, func(r io.Reader) error {
		packed := bufio.NewReader(r)
		for _, e := range c.packed {
			if err := c.comparePackedFile(packed, string(e.Path), e.Packed.Size); err != nil {
				return err
			}
		}
		return nil
	})
}

func (c comparison) comparePackedFile(packed io.Reader, name string, size int64) error {
	mismatch := &MismatchError{Difference: otherContents, Path: name}
	if stat, err := statBelow(c.root, name); hasVanished(err) || err == nil && stat.Size != size {
		return mismatch
	}
	file, err := openBelow(c.root, name, unix.O_RDONLY)
	if err != nil {
		return &fs.PathError{Op: "open", Path: shortenMiddle(name), Err: err}
	}
	defer file.Close()
	return readExtents(packed, func(e extent, data io.Reader) error {
		_, err := io.Copy(&comparingWriter{restored: io.NewSectionReader(file, e.Offset, e.Length), mismatch: mismatch}, data)
		return err
	})
}

// CompareStream returns a MismatchError unless restored begins with the contents of a snapshot's file.
func (r Repository) CompareStream(ctx context.Context, snapshot, name string, restored io.Reader) error {
	mismatch := &MismatchError{Difference: "the restored volume has other contents than the saved one"}
	return r.Dump(ctx, snapshot, name, &comparingWriter{restored: restored, mismatch: mismatch})
}

// comparingWriter fails with mismatch unless it receives the bytes of restored.
type comparingWriter struct {
	restored io.Reader
	mismatch error
	buffer   []byte
}

func (w *comparingWriter) Write(p []byte) (int, error) {
	if len(w.buffer) < len(p) {
		w.buffer = make([]byte, len(p))
	}
	n, err := io.ReadFull(w.restored, w.buffer[:len(p)])
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, err
	}
	if string(w.buffer[:n]) != string(p) {
		return 0, w.mismatch
	}
	return n, nil
}
