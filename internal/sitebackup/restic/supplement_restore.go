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
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

// restoreArguments keeps restic from writing what applySupplement reads from the snapshot itself.
func (s *supplementInfo) restoreArguments() []string {
	if s == nil {
		return nil
	}
	args, dir := []string{"--exclude-xattr=*\uFFFD*"}, "--exclude=/"+s.Name
	if s.HasDirs {
		return append(args, dir+"/"+indexName, dir+"/"+packedName)
	}
	return append(args, dir)
}

// supplementRestore puts the contents of a supplement in their places.
type supplementRestore struct {
	supplementInfo
	root, index *os.File
	packed      io.Reader
}

// applySupplement completes a directory that restic has restored.
func (r Repository) applySupplement(ctx context.Context, snapshot string, info supplementInfo, root *os.File) error {
	work, err := workdir.New(r.TempDir, workDirPrefix)
	if err != nil {
		return fmt.Errorf("create a directory for restic: %w", err)
	}
	defer workdir.Remove(work)
	s := supplementRestore{supplementInfo: info, root: root}
	if s.index, err = os.Create(filepath.Join(work.Name(), indexName)); err != nil {
		return err
	}
	defer s.index.Close()
	r.Progress = nil
	if err := r.Dump(ctx, snapshot, info.Name+"/"+indexName, s.index); err != nil {
		return err
	}
	if info.HasPacked {
		var dump sync.WaitGroup
		defer dump.Wait()
		reader, writer := io.Pipe()
		defer reader.Close()
		dump.Go(func() { writer.CloseWithError(r.Dump(ctx, snapshot, info.Name+"/"+packedName, writer)) })
		s.packed = bufio.NewReader(reader)
	}
	// Each step needs the results of the earlier ones, and the flags can forbid all further changes.
	for _, step := range []func(entry) error{s.moveDir, s.unpackFile, s.link, s.setAttributes, s.setFlags} {
		if err := s.forEachEntry(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

func (s supplementRestore) forEachEntry(ctx context.Context, step func(entry) error) error {
	if _, err := s.index.Seek(0, io.SeekStart); err != nil {
		return err
	}
	for decoder := json.NewDecoder(s.index); decoder.More(); {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		var e entry
		if err := decoder.Decode(&e); err != nil {
			return fmt.Errorf("decode the index of %s: %w", s.Name, err)
		}
		err := step(e)
		// A live file can have changed between the scan and its backup.
		if mayBeGone := s.Live && e.Holder == "" && e.Packed == nil; err == nil || mayBeGone && hasVanished(err) {
			continue
		}
		err = &fs.PathError{Op: "restore", Path: shortenMiddle(string(e.Path)), Err: err}
		return markNoSpace(err)
	}
	return nil
}

// changeName calls change with the parent and the name of a path, and keeps the parent's modification time.
func (s supplementRestore) changeName(path string, change func(parent *os.File, name string) error) error {
	parent, name, err := openParent(s.root, path)
	if err != nil {
		return err
	}
	defer parent.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(parent.Fd()), &stat); err != nil {
		return err
	}
	if err := change(parent, name); err != nil {
		return err
	}
	return unix.UtimesNanoAt(int(parent.Fd()), ".", []unix.Timespec{stat.Atim, stat.Mtim}, 0)
}

// createName is like changeName for what only the supplement has. The parents of such a file in a live volume can have
// been deleted or renamed before restic read them, so it creates those that are missing.
func (s supplementRestore) createName(path string, create func(parent *os.File, name string) error) error {
	err := s.changeName(path, create)
	if !s.Live || !errors.Is(err, unix.ENOENT) {
		return err
	}
	for end := range len(path) {
		if path[end] != '/' {
			continue
		}
		if err := s.changeName(path[:end], makeDirLikeParent); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return s.changeName(path, create)
}

func makeDirLikeParent(parent *os.File, name string) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(parent.Fd()), &stat); err != nil {
		return err
	}
	if err := unix.Mkdirat(int(parent.Fd()), name, 0o700); err != nil {
		return err
	}
	return metadata{UID: stat.Uid, GID: stat.Gid, Mode: stat.Mode &^ unix.S_IFMT, Modified: stat.Mtim.Nano()}.apply(pathBelow(parent, name))
}

func removeEmptyDir(parent *os.File, name string) error {
	return unix.Unlinkat(int(parent.Fd()), name, unix.AT_REMOVEDIR)
}

func (s supplementRestore) moveDir(e entry) error {
	if e.Holder == "" {
		return nil
	}
	holder, err := openBelow(s.root, s.Name+"/"+e.Holder, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer holder.Close()
	err = s.createName(string(e.Path), func(parent *os.File, name string) error {
		return unix.Renameat(int(holder.Fd()), name, int(parent.Fd()), name)
	})
	if err != nil {
		return err
	}
	if err := s.changeName(s.Name+"/"+e.Holder, removeEmptyDir); err != nil {
		return err
	}
	if err := s.changeName(s.Name, removeEmptyDir); !errors.Is(err, unix.ENOTEMPTY) { // The last move removes it.
		return err
	}
	return nil
}

func (s supplementRestore) unpackFile(e entry) error {
	if e.Packed == nil {
		return nil
	}
	if s.packed == nil {
		return errors.New("the snapshot has no packed data")
	}
	return s.createName(string(e.Path), func(parent *os.File, name string) error {
		file, err := openBelow(parent, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
		if err != nil {
			return err
		}
		defer file.Close()
		err = unix.Fremovexattr(int(file.Fd()), "system.posix_acl_access") // The parent's default ACL has created it.
		if err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
			return err
		}
		if err := unpackExtents(s.packed, file, e.Packed.Size); err != nil {
			return err
		}
		return e.Packed.apply(pathBelow(file, ""))
	})
}

// link replaces the separate file that restic may have restored.
func (s supplementRestore) link(e entry) error {
	if e.LinkTo == nil {
		return nil
	}
	firstParent, firstName, err := openParent(s.root, string(e.LinkTo))
	if err != nil {
		return err
	}
	defer firstParent.Close()
	var stat unix.Stat_t
	if err := unix.Fstatat(int(firstParent.Fd()), firstName, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	return s.changeName(string(e.Path), func(parent *os.File, name string) error {
		if err := unix.Unlinkat(int(parent.Fd()), name, 0); err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
		return unix.Linkat(int(firstParent.Fd()), firstName, int(parent.Fd()), name, 0)
	})
}

func (s supplementRestore) setAttributes(e entry) error {
	if e.Xattrs == nil && e.Modified == nil {
		return nil
	}
	parent, name, err := openParent(s.root, string(e.Path))
	if err != nil {
		return err
	}
	defer parent.Close()
	for _, x := range e.Xattrs {
		if err := unix.Lsetxattr(pathBelow(parent, name), string(x.Name), x.Value, 0); err != nil {
			return err
		}
	}
	if e.Modified == nil {
		return nil
	}
	modified := unix.Timespec{Sec: e.Modified.Seconds, Nsec: e.Modified.Nanoseconds}
	return unix.UtimesNanoAt(int(parent.Fd()), name, []unix.Timespec{modified, modified}, unix.AT_SYMLINK_NOFOLLOW)
}

// setFlags does nothing on a file system without flags, such as CephFS.
func (s supplementRestore) setFlags(e entry) error {
	if e.Flags == 0 {
		return nil
	}
	parent, name, err := openParent(s.root, string(e.Path))
	if err != nil {
		return err
	}
	defer parent.Close()
	var stat unix.Stat_t
	if err := unix.Fstatat(int(parent.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if !canSetFlags(stat.Mode) { // A pod has replaced a live file. Opening a device could have any effect on the host.
		return nil
	}
	file, err := openBelow(parent, name, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer file.Close()
	flags, err := unix.IoctlGetUint32(int(file.Fd()), unix.FS_IOC_GETFLAGS)
	if errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.EINVAL) {
		return nil
	}
	if err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(int(file.Fd()), unix.FS_IOC_SETFLAGS, int(flags|e.Flags&keptFlags))
}
