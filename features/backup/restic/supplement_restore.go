package restic

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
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
	if s.HasDirs || s.HasPacked {
		return append(args, dir+"/"+indexName, dir+"/"+packedName)
	}
	return append(args, dir)
}

// supplementRestore puts the contents of a supplement in their places.
type supplementRestore struct {
	supplementInfo
	root, index *os.File
	packed      io.Reader
	// unpacked has the temporary path of each packed file, by its first name.
	unpacked map[string]string
}

// applySupplement completes a directory that restic has restored.
func (r Repository) applySupplement(ctx context.Context, snapshot string, info supplementInfo, root *os.File) error {
	work, err := workdir.New(r.TempDir, workDirPrefix)
	if err != nil {
		return fmt.Errorf("create a directory for restic: %w", err)
	}
	defer workdir.Remove(work)
	s := supplementRestore{supplementInfo: info, root: root, unpacked: map[string]string{}}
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
	if err := s.forEachEntry(ctx, s.unpackFile); err != nil {
		return err
	}
	if err := s.runSteps(ctx, s.moveDir, s.linkPackedFile); err != nil {
		return err
	}
	if err := changeName(root, s.Name, removeAll); err != nil {
		return markNoSpace(fmt.Errorf("remove %s: %w", s.Name, err))
	}
	return s.runSteps(ctx, s.linkSpecialFile, s.setAttributes, s.setFlags)
}

func (s supplementRestore) runSteps(ctx context.Context, steps ...func(entry) error) error {
	for _, step := range steps {
		if err := s.forEachEntry(ctx, func(e entry) error { return s.applyEntry(e, step) }); err != nil {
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
		if err := step(e); err != nil {
			return markNoSpace(&fs.PathError{Op: "restore", Path: shortenMiddle(string(e.Path)), Err: err})
		}
	}
	return nil
}

// applyEntry skips the entry of a live volume if its pod deleted or replaced the file or a parent between the scan and restic.
// The snapshot then has the newer state.
func (s supplementRestore) applyEntry(e entry, step func(entry) error) error {
	if !s.Live {
		return step(e)
	}
	if e.Type != 0 {
		file, err := describeFile(s.root, string(e.Path))
		if hasVanished(err) || err == nil && file.mode&unix.S_IFMT != e.Type {
			return nil
		}
		if err != nil {
			return err
		}
	}
	// A name exists already if the scan met it twice while it was replaced.
	if err := step(e); !hasVanished(err) && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// fileDescription has all that a special file consists of, except for its owner, times and attributes.
type fileDescription struct {
	mode       uint32
	device     uint64
	linkTarget string
}

func describeFile(root *os.File, path string) (fileDescription, error) {
	parent, name, err := openParent(root, path)
	if err != nil {
		return fileDescription{}, err
	}
	defer parent.Close()
	var stat unix.Stat_t
	if err := unix.Fstatat(int(parent.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fileDescription{}, err
	}
	file := fileDescription{mode: stat.Mode, device: stat.Rdev}
	if stat.Mode&unix.S_IFMT == unix.S_IFLNK {
		file.linkTarget, err = os.Readlink(pathBelow(parent, name))
	}
	return file, err
}

// createName is like changeName for what only the supplement has. The parents of such a file in a live volume can have
// been deleted or renamed before restic read them, so it creates those that are missing.
func (s supplementRestore) createName(path string, create func(parent *os.File, name string) error) error {
	err := changeName(s.root, path, create)
	if !s.Live || !errors.Is(err, unix.ENOENT) {
		return err
	}
	for end := range len(path) {
		if path[end] != '/' {
			continue
		}
		if err := changeName(s.root, path[:end], makeDirLikeParent); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return changeName(s.root, path, create)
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

func (s supplementRestore) moveDir(e entry) error {
	if e.Holder == "" {
		return nil
	}
	holder, err := openBelow(s.root, s.Name+"/"+e.Holder, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer holder.Close()
	// A live directory is missing if it was deleted. Its parents must not be created then.
	if _, err := describeFile(holder, filepath.Base(string(e.Path))); err != nil {
		return err
	}
	return s.createName(string(e.Path), func(parent *os.File, name string) error {
		return unix.Renameat(int(holder.Fd()), name, int(parent.Fd()), name)
	})
}

// unpackFile writes to the supplement's directory, because any of a live file's names may have become impossible.
func (s supplementRestore) unpackFile(e entry) error {
	if e.Packed == nil {
		return nil
	}
	if s.packed == nil {
		return errors.New("the snapshot has no packed data")
	}
	path := s.Name + "/" + rand.Text()
	file, err := openBelow(s.root, path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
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
	s.unpacked[string(e.Path)] = path
	return e.Packed.apply(pathBelow(file, ""))
}

func (s supplementRestore) linkPackedFile(e entry) error {
	firstName := e.LinkTo
	if e.Packed != nil {
		firstName = e.Path
	}
	path, ok := s.unpacked[string(firstName)]
	if !ok || e.Type != 0 {
		return nil
	}
	return s.createName(string(e.Path), func(parent *os.File, name string) error {
		return unix.Linkat(int(s.root.Fd()), path, int(parent.Fd()), name, 0)
	})
}

// linkSpecialFile replaces the separate file that restic has restored.
func (s supplementRestore) linkSpecialFile(e entry) error {
	if e.LinkTo == nil || e.Type == 0 {
		return nil
	}
	first, err := describeFile(s.root, string(e.LinkTo))
	if err != nil {
		return err
	}
	file, err := describeFile(s.root, string(e.Path))
	if err != nil {
		return err
	}
	if s.Live && (file != first || bytes.Equal(e.Path, e.LinkTo)) { // The pod has replaced one of them.
		return nil
	}
	return replaceWithLink(s.root, string(e.Path), string(e.LinkTo))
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
	if !canSetFlags(stat.Mode) { // Opening a device could have any effect on the host.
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
