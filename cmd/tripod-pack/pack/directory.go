package pack

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// writeDirectory makes dir contain exactly files. It updates the directory in place, because it may be mounted or
// served, and does not rewrite unchanged files. It removes or overwrites only files of an earlier bundle.
func writeDirectory(dir string, files map[string]File) (err error) {
	if fi, statErr := os.Stat(dir); errors.Is(statErr, fs.ErrNotExist) {
		if err := mkdirWorldReadable(dir); err != nil {
			return err
		}
		defer func() {
			if err != nil {
				_ = os.RemoveAll(dir) // this call created it
			}
		}()
	} else if statErr == nil && !fi.IsDir() {
		return fmt.Errorf("%s is a file: name a directory, or an archive that ends in .tar", dir)
	}
	var o archive.Opened
	defer o.Close()
	existing, err := o.Dir(dir)
	if err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	earlier, same := bundleFiles(existing), map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(existing)) {
		if same[name] = sameContent(existing[name], files[name].File); !same[name] && !earlier[name] {
			return fmt.Errorf("%s contains %s, which is not part of a bundle: specify an empty or new directory", dir, name)
		}
	}
	for name := range existing {
		if _, stays := files[name]; !stays {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				return err
			}
			for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
				_ = os.Remove(filepath.Join(dir, parent)) // succeeds only if the directory is now empty
			}
		}
	}
	// Write the index and signature last, so that a reader who sees them finds every file that they list.
	stage := func(name string) int {
		if name == releaseFile {
			return 2
		}
		return slices.Index([]string{indexFile, releaseFile}, path.Base(name))
	}
	names := slices.Sorted(maps.Keys(files))
	slices.SortStableFunc(names, func(a, b string) int { return stage(a) - stage(b) })
	for _, name := range names {
		f, path := files[name], filepath.Join(dir, name)
		if same[name] {
			err = os.Chmod(path, f.Mode)
		} else if err = mkdirWorldReadable(filepath.Dir(path)); err == nil {
			err = atomicfile.Write(path, f.Reader(), f.Mode)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// mkdirWorldReadable creates a directory that apt's sandbox user can read, regardless of the umask.
func mkdirWorldReadable(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if parent := filepath.Dir(dir); parent != dir {
		if err := mkdirWorldReadable(parent); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

func sameContent(a, b archive.File) bool {
	if b.ReaderAt == nil || a.Size != b.Size {
		return false
	}
	x, errA := a.Digest()
	y, errB := b.Digest()
	return errA == nil && errB == nil && x == y
}

// bundleFiles returns the files that an existing bundle lists, without verifying its signature.
func bundleFiles(t archive.Tree) map[string]bool {
	own := map[string]bool{}
	for _, suite := range strings.Fields(markListedFiles(t, ".", own).Get(intake.SuitesField)) {
		markListedFiles(t, path.Join("dists", suite), own)
	}
	return own
}

// markListedFiles adds the InRelease file in dir and everything that it covers to own, and returns its text.
func markListedFiles(t archive.Tree, dir string, own map[string]bool) apt.Paragraph {
	f, ok := t[path.Join(dir, releaseFile)]
	if !ok {
		return ""
	}
	text, _ := f.ReadAll(8 << 20) // an unreadable file lists nothing
	release, _, _ := new(apt.Keyring).Open(text)
	if release.Get("Origin") != intake.BundleOrigin {
		return ""
	}
	own[path.Join(dir, releaseFile)] = true
	for _, listed := range apt.Files(release) {
		name := path.Join(dir, listed.Path)
		own[name] = true
		if index, ok := t[name]; ok && path.Base(name) == indexFile {
			for p, err := range apt.Paragraphs(index.Reader()) {
				own[p.Get("Filename")] = err == nil
			}
		}
	}
	return release
}
