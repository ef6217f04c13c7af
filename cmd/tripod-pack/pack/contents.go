package pack

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/updatebundle"
	"github.com/tripod-cluster/tripod/features/supply/intake"
)

// Sign returns the files of the signed bundle without writing them. They are valid until Close.
func (b *Bundle) Sign(key apt.Key) (archive.Tree, error) {
	files, err := b.signedFiles(key)
	t := archive.Tree{}
	for name, f := range files {
		t[name] = f.File
	}
	return t, err
}

// ReadBundle returns the files of a full bundle, which is an archive or a directory. It checks them against the hashes
// in InRelease, but does not verify the signature. The files are valid until o is closed.
func ReadBundle(o *archive.Opened, name string) (archive.Tree, error) {
	all, err := openTree(o, name)
	if err != nil {
		return nil, err
	}
	if updates, err := updatebundle.Open(all); err != nil || len(updates) > 0 {
		return nil, errors.New("this is already an update bundle: specify the full bundle")
	}
	roots := bundleRoots(all)
	if len(roots) != 1 {
		return nil, errNotABundle
	}
	r := bundleReader{all, roots[0], archive.Tree{releaseFile: all[path.Join(roots[0], releaseFile)]}}
	return r.checked, r.checkListedFiles(releaseFile)
}

var errNotABundle = errors.New("this is not a bundle: specify one archive or directory that `tripod-pack bundle` wrote")

// bundleRoots returns the directories at or just below the top of t that have an InRelease file.
func bundleRoots(t archive.Tree) (roots []string) {
	for file := range t {
		if path.Base(file) == releaseFile && strings.Count(file, "/") <= 1 {
			roots = append(roots, path.Dir(file))
		}
	}
	return roots
}

func openTree(o *archive.Opened, name string) (archive.Tree, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	if fi.IsDir() {
		return o.Dir(name)
	}
	f, err := o.File(name)
	if err != nil {
		return nil, err
	}
	return o.Tar(f)
}

// bundleReader follows a bundle's indexes and checks the files that they list.
type bundleReader struct {
	all     archive.Tree
	root    string       // the bundle's directory within all
	checked archive.Tree // keyed by the path below root
}

func (r bundleReader) checkListedFiles(index string) error {
	listed, err := indexEntries(index, r.checked[index])
	if err != nil {
		return err
	}
	for _, entry := range listed {
		if _, done := r.checked[entry.Path]; done {
			continue
		}
		f, exists := r.all[path.Join(r.root, entry.Path)]
		if sum, err := f.Digest(); !exists || !fs.ValidPath(entry.Path) || err != nil || sum.Encoded() != entry.SHA256 {
			return fmt.Errorf("%s is missing, damaged or was changed: copy the bundle again", entry.Path)
		}
		r.checked[entry.Path] = f
		if err := r.checkListedFiles(entry.Path); err != nil {
			return err
		}
	}
	return nil
}

// indexEntries returns the files that an InRelease or Packages file lists, with paths relative to the bundle. Other
// files list nothing.
func indexEntries(name string, f archive.File) (listed []apt.File, err error) {
	switch path.Base(name) {
	case releaseFile:
		text, _ := f.ReadAll(8 << 20) // an unreadable file has no origin
		release, _, _ := new(apt.Keyring).Open(text)
		if release.Get("Origin") != intake.BundleOrigin {
			return nil, errNotABundle
		}
		for _, entry := range apt.Files(release) {
			listed = append(listed, apt.File{Path: path.Join(path.Dir(name), entry.Path), SHA256: entry.SHA256})
		}
	case indexFile:
		for p, err := range apt.Paragraphs(f.Reader()) {
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			listed = append(listed, apt.File{Path: p.Get("Filename"), SHA256: p.Get("SHA256")})
		}
	}
	return listed, nil
}
