package restic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// restic refuses to save an empty directory, so the snapshot of one holds this file. RestoreDir leaves it out.
const (
	placeholderName = ".tripod-empty"
	placeholderText = "The directory was empty.\n"
)

// BackupOptions are the optional settings of a backup.
type BackupOptions struct {
	Tag string
	// Parent is a snapshot whose unchanged files are not read again. If it is empty or no longer exists, the newest
	// snapshot of the same directory is used.
	Parent string
	// IgnoreCtime is for files that are staged as hard links, since linking changes a file's ctime.
	IgnoreCtime bool
}

// BackupDir saves the contents of dir at the root of a new snapshot. It fails if any file is unreadable. The caller sets
// the result's Repository.
func (r Repository) BackupDir(ctx context.Context, dir string, options BackupOptions) (sitebackup.Data, error) {
	var c command
	if options.IgnoreCtime {
		c.args = append(c.args, "--ignore-ctime")
	}
	if r.hasSnapshot(ctx, options.Parent) {
		c.args = append(c.args, "--parent="+options.Parent)
	}
	data, _, err := r.backupDir(ctx, dir, c, options.Tag, nil)
	return data, err
}

func (r Repository) hasSnapshot(ctx context.Context, id string) bool {
	if checkSnapshotID(id) != nil {
		return false
	}
	status, _ := request(ctx, r.Handler, http.MethodHead, "/snapshots/"+id)
	return status == http.StatusOK
}

// backupDir saves dir with the further arguments and files of c. The supplement may be nil.
func (r Repository) backupDir(ctx context.Context, dir string, c command, tag string, s *supplementInfo) (sitebackup.Data, counts, error) {
	root, err := readRootMetadata(dir)
	if err != nil {
		return sitebackup.Data{}, counts{}, err
	}
	if !root.Empty {
		c.args = append(c.args, ".")
	}
	root.Supplement, root.Empty = s, root.Empty && s == nil
	tags, err := root.tags()
	if err != nil {
		return sitebackup.Data{}, counts{}, err
	}
	tags = append([]string{tag}, tags...)
	if root.Empty {
		data, _, err := r.backup(ctx, streamCommand(placeholderName, strings.NewReader(placeholderText), int64(len(placeholderText))), tags...)
		data.Bytes = 0
		return data, counts{}, err
	}
	c.args, c.dir = append([]string{"backup"}, c.args...), dir
	return r.backup(ctx, c, tags...)
}

func readRootMetadata(path string) (root rootMetadata, err error) {
	dir, err := os.Open(path)
	if err != nil {
		return root, err
	}
	defer dir.Close()
	if root.metadata, err = readMetadata(dir); err != nil {
		return root, err
	}
	root.Empty, err = isEmpty(dir)
	return root, err
}

// BackupStream saves a snapshot with one file. It creates no snapshot unless content has exactly size bytes.
func (r Repository) BackupStream(ctx context.Context, name string, content io.Reader, size int64, options BackupOptions) (sitebackup.Data, error) {
	data, _, err := r.backup(ctx, streamCommand(name, content, size), options.Tag)
	return data, err
}

func streamCommand(name string, content io.Reader, size int64) command {
	return command{args: []string{"backup", "--force", "--stdin", "--stdin-filename=" + name}, stdin: content, stdinBytes: size}
}

func (r Repository) backup(ctx context.Context, c command, tags ...string) (sitebackup.Data, counts, error) {
	c.args = append(c.args, "--host="+hostName)
	for _, tag := range tags {
		if tag != "" {
			c.args = append(c.args, "--tag="+tag)
		}
	}
	summary, err := r.runWithProgress(ctx, c)
	if err != nil {
		return sitebackup.Data{}, counts{}, err
	}
	if err := checkSnapshotID(summary.SnapshotID); err != nil {
		return sitebackup.Data{}, counts{}, fmt.Errorf("restic backup reported no snapshot: %w", err)
	}
	saved := counts{
		files: summary.FilesProcessed, bytes: uint64(summary.BytesProcessed), dirs: summary.DirsNew + summary.DirsChanged + summary.DirsUnmodified,
	}
	return sitebackup.Data{Snapshot: summary.SnapshotID, Bytes: summary.BytesProcessed, AddedBytes: summary.BytesAdded}, saved, nil
}

// isEmpty reports whether dir holds nothing but sockets, which restic ignores.
func isEmpty(dir *os.File) (bool, error) {
	for {
		entries, err := dir.ReadDir(1)
		if errors.Is(err, io.EOF) {
			return true, nil
		}
		if err != nil || entries[0].Type() != fs.ModeSocket {
			return false, err
		}
	}
}
