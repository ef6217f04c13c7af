package volumes

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
)

// The layout readers of such volumes rely on: each visible name is a link
// through ..data, and ..data is a link to the directory with one consistent
// version, replaced by rename. Where other volumes are mounted below, there are
// directories and files beside the links: a mount lasts as long as what it is on.
const (
	dataLink    = "..data"
	dataLinkNew = "..data_tmp"
)

// file is one file of a volume that shows API objects.
type file struct {
	data  []byte
	mode  os.FileMode
	owner *int64 // user ID, nil: root
}

// writeAtomically makes dir show exactly files (by relative path): readers see
// either all of the old or all of the new content. Other volumes are, or will be,
// mounted at points (relative too).
func writeAtomically(dir string, files map[string]file, points []string, group *int64) error {
	files, err := cleanPaths(files)
	if err != nil {
		return err
	}
	shown := links(files, points)
	old, err := os.Readlink(filepath.Join(dir, dataLink))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err == nil && same(filepath.Join(dir, old), files, group) {
		return link(dir, shown) // a crash may have come between ..data and the names
	}
	version, err := os.MkdirTemp(dir, "..v")
	if err != nil {
		return lasting(err, dir)
	}
	if err := fill(version, files, group); err != nil {
		return errors.Join(lasting(err, dir), os.RemoveAll(version))
	}
	tmp := filepath.Join(dir, dataLinkNew)
	if err := os.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := os.Symlink(filepath.Base(version), tmp); err != nil {
		return lasting(err, dir)
	}
	// Old names go before the contents change, new ones come after: no link ever leads nowhere.
	if err := unlink(dir, shown); err != nil {
		return err
	}
	if err := os.Rename(tmp, filepath.Join(dir, dataLink)); err != nil {
		return err
	}
	if err := link(dir, shown); err != nil {
		return err
	}
	return sweep(dir, filepath.Base(version))
}

// lasting names in err the file as readers of dir know it: a version's own name is another at each try, and a fault that
// lasts would be told as a new one each time.
func lasting(err error, dir string) error {
	var at *os.PathError
	if l := (*os.LinkError)(nil); errors.As(err, &l) {
		return &os.PathError{Op: l.Op, Path: l.New, Err: l.Err}
	}
	if !errors.As(err, &at) {
		return err
	}
	path := dir
	if rel, rerr := filepath.Rel(dir, at.Path); rerr == nil {
		_, name, _ := strings.Cut(rel, "/")
		path = filepath.Join(dir, name)
	}
	return &os.PathError{Op: at.Op, Path: path, Err: at.Err}
}

// cleanPaths checks the paths of files and returns the files under their shortest paths. The API accepts
// spellings such as ./name and dir//name.
func cleanPaths(files map[string]file) (map[string]file, error) {
	out := make(map[string]file, len(files))
	for _, p := range slices.Sorted(maps.Keys(files)) {
		if err := checkPath(p); err != nil {
			return nil, err
		}
		clean := filepath.Clean(p)
		if err := checkPath(clean); err != nil {
			return nil, err
		}
		out[clean] = files[p]
	}
	return out, nil
}

// checkPath refuses paths that would leave the volume or hide among its own
// names.
func checkPath(p string) error {
	if p == "" || p == "." || filepath.IsAbs(p) || len(p) > 4096 {
		return fmt.Errorf("invalid path %q in a volume: it must be relative and not empty", p)
	}
	for i, part := range strings.Split(p, "/") {
		if part == ".." || (i == 0 && strings.HasPrefix(part, "..")) {
			return fmt.Errorf("invalid path %q in a volume: it must not contain or begin with '..'", p)
		}
	}
	return nil
}

func perm(f file, group *int64) os.FileMode {
	if group != nil {
		return f.mode | 0o440
	}
	return f.mode
}

func same(version string, files map[string]file, group *int64) bool {
	n := 0
	err := filepath.WalkDir(version, func(p string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(version, p)
		if err != nil {
			return err
		}
		f, ok := files[rel]
		if !ok {
			return errDiffers
		}
		fi, err := d.Info()
		if err != nil || fi.Mode().Perm() != perm(f, group) {
			return errDiffers
		}
		b, err := os.ReadFile(p)
		if err != nil || !bytes.Equal(b, f.data) {
			return errDiffers
		}
		n++
		return nil
	})
	return err == nil && n == len(files)
}

var errDiffers = errors.New("differs")

func fill(version string, files map[string]file, group *int64) error {
	// The volume's own modes decide who reads; what is above must let through.
	if err := chmodDir(version, group); err != nil {
		return err
	}
	for _, p := range slices.Sorted(maps.Keys(files)) {
		f := files[p]
		full := filepath.Join(version, p)
		for d := filepath.Dir(p); d != "."; d = filepath.Dir(d) {
			if err := os.MkdirAll(filepath.Join(version, d), 0o755); err != nil {
				return err
			}
			if err := chmodDir(filepath.Join(version, d), group); err != nil {
				return err
			}
		}
		if err := os.WriteFile(full, f.data, 0o600); err != nil {
			return err
		}
		uid, gid := -1, -1
		if f.owner != nil {
			uid = int(*f.owner)
		}
		if group != nil {
			gid = int(*group)
		}
		if uid >= 0 || gid >= 0 {
			if err := os.Chown(full, uid, gid); err != nil {
				return err
			}
		}
		if err := os.Chmod(full, perm(f, group)); err != nil { // after chown, which drops set-id bits
			return err
		}
	}
	return nil
}

func chmodDir(d string, group *int64) error {
	mode := os.FileMode(0o755)
	if group != nil {
		if err := os.Chown(d, -1, int(*group)); err != nil {
			return err
		}
		mode |= os.ModeSetgid
	}
	return os.Chmod(d, mode)
}

// links are the names by which files are reached, with where they lead: the first
// element of each path. Where something is mounted below that, it is a directory,
// which has the links.
func links(files map[string]file, points []string) map[string]string {
	out := map[string]string{}
	for p := range files {
		name, rest, more := strings.Cut(p, "/")
		for more && slices.ContainsFunc(points, func(m string) bool { return strings.HasPrefix(m, name+"/") }) {
			var next string
			next, rest, more = strings.Cut(rest, "/")
			name += "/" + next
		}
		out[name] = target(name)
	}
	return out
}

// target is where the link name in a volume leads.
func target(name string) string {
	return strings.Repeat("../", strings.Count(name, "/")) + dataLink + "/" + name
}

func link(dir string, shown map[string]string) error {
	for name, to := range shown {
		full := filepath.Join(dir, name)
		if err := directories(dir, filepath.Dir(name)); err != nil {
			return err
		}
		cur, err := os.Readlink(full)
		switch {
		case err == nil && cur == to:
			continue
		case err == nil:
			if err := os.Remove(full); err != nil {
				return err
			}
		case !errors.Is(err, os.ErrNotExist):
			continue // a mount point has the name
		}
		if err := os.Symlink(to, full); err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
	}
	return nil
}

// directories makes path below dir, in the place of links.
func directories(dir, path string) error {
	if path == "." {
		return nil
	}
	if err := directories(dir, filepath.Dir(path)); err != nil {
		return err
	}
	full := filepath.Join(dir, path)
	if _, err := os.Readlink(full); err == nil {
		if err := os.Remove(full); err != nil {
			return err
		}
	}
	return podfiles.MakeDir(full)
}

// unlink removes links that are not shown any more. Of the rest nothing is touched: something may be mounted there.
func unlink(dir string, shown map[string]string) error {
	return filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		name, err := filepath.Rel(dir, path)
		switch {
		case err != nil:
			return err
		case strings.HasPrefix(name, ".."):
			if d.IsDir() {
				return filepath.SkipDir
			}
			return nil
		case d.Type()&os.ModeSymlink == 0 || shown[name] != "":
			return nil
		}
		if to, err := os.Readlink(path); err != nil || to != target(name) {
			return err
		}
		return os.Remove(path)
	})
}

// sweep removes what is left of other versions.
func sweep(dir, version string) error {
	all, err := os.ReadDir(dir)
	for _, d := range all {
		if name := d.Name(); strings.HasPrefix(name, "..") && name != dataLink && name != version {
			err = errors.Join(err, mounts.Remove(filepath.Join(dir, name)))
		}
	}
	return err
}
