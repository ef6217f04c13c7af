package restic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

var errNoDirectory = errors.New("the snapshot has no such directory")

// treeNode is an entry of a directory in restic's repository format.
type treeNode struct {
	// Name is escaped like the contents of a Go string literal.
	Name       string      `json:"name"`
	Type       string      `json:"type"`
	Mode       fs.FileMode `json:"mode"`
	UID        uint32      `json:"uid"`
	GID        uint32      `json:"gid"`
	Size       int64       `json:"size"`
	Modified   time.Time   `json:"mtime"`
	LinkTarget string      `json:"linktarget"`
}

func (n treeNode) file() (sitebackup.File, error) {
	name, err := strconv.Unquote(`"` + n.Name + `"`)
	if err != nil {
		return sitebackup.File{}, fmt.Errorf("decode the name %q: %w", n.Name, err)
	}
	file := newFile(name, n.Type, n.Size, metadata{UID: n.UID, GID: n.GID, Mode: n.unixMode()})
	file.Modified, file.LinkTarget = n.Modified.UTC(), n.LinkTarget
	return file, nil
}

// unixMode returns the mode without the file's type.
func (n treeNode) unixMode() uint32 {
	mode := uint32(n.Mode.Perm())
	for flag, bit := range map[fs.FileMode]uint32{fs.ModeSetuid: unix.S_ISUID, fs.ModeSetgid: unix.S_ISGID, fs.ModeSticky: unix.S_ISVTX} {
		if n.Mode&flag != 0 {
			mode |= bit
		}
	}
	return mode
}

func newFile(name, fileType string, size int64, m metadata) sitebackup.File {
	file := sitebackup.File{
		Name: name, Type: fileType, Mode: fmt.Sprintf("%04o", m.Mode), UID: m.UID, GID: m.GID, Bytes: size, Modified: time.Unix(0, m.Modified).UTC(),
	}
	if !utf8.ValidString(name) {
		file.NameBytes = []byte(name)
	}
	return file
}

// readTree visits the entries of a snapshot's directory, without keeping them in memory. It returns errNoDirectory unless
// dir leads through directories alone.
func (r Repository) readTree(ctx context.Context, snapshot, dir string, visit func(sitebackup.File) error) error {
	list := func(w io.Writer) error {
		err := r.run(ctx, command{args: []string{"cat", "--no-lock", "tree", snapshot + ":/" + dir}, stdout: w})
		if isMissingDir(err, dir) {
			return errNoDirectory
		}
		return err
	}
	return consume(list, func(tree io.Reader) error {
		decoder := json.NewDecoder(tree)
		for _, want := range []json.Token{json.Delim('{'), "nodes", json.Delim('[')} {
			token, err := decoder.Token()
			if err != nil {
				return err
			}
			if token != want {
				return fmt.Errorf("the output of restic cat has %v instead of %v", token, want)
			}
		}
		for decoder.More() {
			var node treeNode
			if err := decoder.Decode(&node); err != nil {
				return err
			}
			file, err := node.file()
			if err != nil {
				return err
			}
			if err := visit(file); err != nil {
				return err
			}
		}
		_, err := io.Copy(io.Discard, tree) // More hides an error of restic.
		return err
	})
}

// isMissingDir recognizes restic's messages, for which it has no exit code. errorLog ends them at a line break in the path.
func isMissingDir(err error, dir string) bool {
	if err == nil {
		return false
	}
	_, message, _ := strings.Cut(err.Error(), "exit status 1: ")
	message = strings.TrimPrefix(message, "Fatal: ")
	return strings.HasPrefix(message, "path ") &&
		(strings.HasSuffix(message, ": not found") || strings.HasSuffix(message, ": not a directory") || strings.Contains(dir, "\n"))
}

// consume passes what write produces to read, which also receives its error. write fails once read has returned.
func consume(write func(io.Writer) error, read func(io.Reader) error) error {
	var writing sync.WaitGroup
	defer writing.Wait()
	reader, writer := io.Pipe()
	defer reader.Close()
	writing.Go(func() { writer.CloseWithError(write(writer)) })
	return read(reader)
}
