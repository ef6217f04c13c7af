package restic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// restic saves relative paths of up to 4,095 bytes, but restores absolute ones. A snapshot can have a path in between if 0.2.0
// has saved it, or if the pod of a live volume has created it after the scan. A directory with such a path is restored by a
// separate run of restic, which reaches the directory's parent by this short path.
var shortParent = fmt.Sprintf("/proc/self/fd/%d", firstExtraDescriptor)

// restoreWithLongPaths is a restoreFunc for an empty target.
func (r Repository) restoreWithLongPaths(ctx context.Context, snapshot, target string, args ...string) error {
	tooLong := r.restore(ctx, snapshot, target, args...)
	if !errors.Is(tooLong, errPathTooLong) {
		return tooLong
	}
	separateDirs, links := map[string]bool{}, map[fileID][]string{}
	err := r.list(ctx, snapshot, func(file listedFile) {
		if dir := separateDirOf(file.Path); dir != "" && len(target+"/"+file.Path) >= unix.PathMax {
			separateDirs[dir] = true
		}
		if id := (fileID{file.Device, file.Inode}); file.Type == "file" && file.Links > 1 {
			links[id] = append(links[id], file.Path)
		}
	})
	if err != nil {
		return err
	}
	if len(separateDirs) == 0 { // The file system has refused a name or the target of a link.
		return tooLong
	}
	root, err := os.Open(target)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := r.restoreInParts(ctx, snapshot, root, slices.Sorted(maps.Keys(separateDirs)), args); err != nil {
		return err
	}
	for _, paths := range links {
		// One run of restic has linked the names that it has restored.
		if !slices.ContainsFunc(paths, func(path string) bool { return separateDirs[separateDirOf(path)] }) {
			continue
		}
		for _, path := range paths[1:] {
			if err := replaceWithLink(root, path, paths[0]); err != nil {
				return markNoSpace(&fs.PathError{Op: "link", Path: shortenMiddle(path), Err: err})
			}
		}
	}
	return nil
}

// separateDirOf returns the first directory above a path whose parent's path is at least as long as shortParent, or "".
func separateDirOf(path string) string {
	parentEnd := 0
	for end := range len(path) {
		if path[end] != '/' {
			continue
		}
		if parentEnd >= len(shortParent) {
			return path[:end]
		}
		parentEnd = end
	}
	return ""
}

func (r Repository) restoreInParts(ctx context.Context, snapshot string, root *os.File, separateDirs, args []string) error {
	// restic would fill the holes of files that exist.
	names, err := root.Readdirnames(-1)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := removeAll(root, name); err != nil {
			return err
		}
	}
	withoutContents := slices.Clone(args)
	for _, dir := range separateDirs {
		withoutContents = append(withoutContents, "--exclude=/"+literalPattern(dir)+"/*")
	}
	if err := r.restore(ctx, snapshot, root.Name(), withoutContents...); err != nil {
		return err
	}
	for _, dir := range separateDirs {
		if err := r.restoreContents(ctx, snapshot, root, dir, args); err != nil {
			return err
		}
	}
	return nil
}

// restoreContents fills an empty directory that has its metadata already.
func (r Repository) restoreContents(ctx context.Context, snapshot string, root *os.File, path string, args []string) error {
	parent, name, err := openParent(root, path)
	if err != nil {
		return &fs.PathError{Op: "open the parent of", Path: shortenMiddle(path), Err: err}
	}
	defer parent.Close()
	dir, err := openBelow(parent, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return &fs.PathError{Op: "open", Path: shortenMiddle(path), Err: err}
	}
	defer dir.Close()
	c := restoreCommand(snapshot+":/"+path, shortParent+"/"+name, args)
	c.extraFiles = []*os.File{parent}
	return keepTimes(dir, func() error {
		_, err := r.runWithProgress(ctx, c)
		return err
	})
}
