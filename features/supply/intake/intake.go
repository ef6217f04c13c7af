// Package intake reads packages and image archives for import into the supply and verifies their signatures.
//
// A signed Release file lists the hashes of image archives and package indexes, and the indexes list the hashes of
// packages. Files are therefore identified by content, not by path. This lets the same code read a bundle, a partial
// Debian mirror, or /var/lib/apt/lists together with downloaded packages.
package intake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Batch accumulates verified items for import. Set Keys and Unsigned, call Read for each path, and call Close when
// done.
type Batch struct {
	Keys apt.Keyring
	// Unsigned accepts files that no signature covers. A file that differs from its signed hash is still rejected.
	Unsigned bool
	// Codename, if set, is the only Debian release whose signatures are accepted.
	Codename string
	// Suite is the suite that the operator chose. A package whose repository is for another release is rejected.
	Suite string
	// DefaultSuite is the suite of a system package if neither its repository nor Suite names one.
	DefaultSuite string
	// CheckDefaultSuite, if set, returns the reason why DefaultSuite must not be assumed, or nil.
	CheckDefaultSuite func() error
	// Supply provides the content that update bundles leave out. Without it, they are rejected.
	Supply *supply.Client

	Items   []supply.Item
	Blobs   map[digest.Digest]archive.File
	Signers []string

	archive.Opened
	signatureHints []error // problems that may explain why a file has no trusted signature
	revokedKeys    []signingkeys.Key

	// Submit sends the trusted Release files, and the indexes and image archives that link them to Items.
	releases    []releaseSignature
	listedFiles []namedFile
}

// Trust adds the keys from the given key files and directories. Unreadable key files are reported only if Read finds an
// unsigned file.
func (d *Batch) Trust(paths ...string) {
	for _, p := range paths {
		files := []string{p}
		if entries, err := os.ReadDir(p); err == nil {
			files = nil
			for _, e := range entries {
				if slices.Contains([]string{".gpg", ".asc", ".pgp"}, strings.ToLower(filepath.Ext(e.Name()))) {
					files = append(files, filepath.Join(p, e.Name()))
				}
			}
		}
		for _, file := range files {
			b, err := inputlimit.File.ReadFile(file)
			if err == nil && len(b) > 0 {
				err = d.Keys.Add(b)
			}
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				d.signatureHints = append(d.signatureHints, fmt.Errorf("%s: %w", file, err))
			}
		}
	}
}

// Read verifies and adds a directory, a tar archive of a directory, a package or an image archive.
func (d *Batch) Read(ctx context.Context, name string) error {
	countBefore := len(d.Items)
	d.Reserve = cmp.Or(d.Reserve, supply.Reserve) // the temporary directory is usually on the store's disk
	err := d.read(ctx, name)
	if err == nil && len(d.Items) == countBefore {
		err = errors.New("no packages or image archives found")
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (d *Batch) read(ctx context.Context, name string) error {
	var t archive.Tree
	fi, err := os.Stat(name)
	if err != nil {
		return errors.Unwrap(err)
	}
	if fi.IsDir() {
		t, err = d.Dir(name)
	} else {
		var f archive.File
		if f, err = d.File(name); err == nil && isPackage(name) {
			t = archive.Tree{filepath.Base(name): f}
		} else if err == nil {
			t, err = d.Tar(f)
		}
	}
	switch {
	case err != nil:
		return err
	case !oci.IsArchive(t):
		return d.addTree(ctx, t)
	case !d.Unsigned:
		return errUnsigned
	}
	first := len(d.Items)
	err = d.addImages(t)
	markUnsigned(d.Items[first:])
	return err
}

func markUnsigned(items []supply.Item) {
	for i := range items {
		items[i].Unsigned = true
	}
}

var errUnsigned = errors.New("not covered by a trusted signature: add it as part of a bundle, or accept it with --unsigned")

func isPackage(name string) bool {
	return strings.EqualFold(path.Ext(name), ".deb") || path.Ext(name) == SuitePackageSuffix
}

func isArchive(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc([]string{".tar", ".tar.gz", ".tgz", ".tar.zst", ".tar.bz2"}, func(ext string) bool { return strings.HasSuffix(name, ext) })
}

func (d *Batch) addTree(ctx context.Context, t archive.Tree) error {
	if err := d.restoreUpdates(ctx, t); err != nil {
		return err
	}
	digests := map[string]digest.Digest{}
	for name, f := range t {
		if isPackage(name) || isArchive(name) {
			var err error
			if digests[name], err = f.Digest(); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	trusted, err := d.verifySignatures(ctx, t, digests)
	if err != nil {
		return err
	}
	var errs []error
	seen := map[digest.Digest]bool{}
	for _, name := range slices.Sorted(maps.Keys(digests)) {
		control, isSigned := trusted.controlByDigest[digests[name]]
		first := len(d.Items)
		switch {
		case trusted.modified[name], !isSigned && trusted.canonicalNames[canonicalName(name)]:
			err = errModified
		case !isSigned && !d.Unsigned:
			err = errUnsigned
		case seen[digests[name]]: // the first copy of the package was added to all of its suites
			continue
		case isPackage(name):
			seen[digests[name]] = true
			err = d.addPackage(ctx, name, t[name], supply.Item{Root: digests[name], Control: control}, trusted.suitesByDigest[digests[name]])
		default:
			err = d.addImageArchive(t[name])
		}
		if !isSigned {
			markUnsigned(d.Items[first:])
		} else if isArchive(name) {
			d.listedFiles = append(d.listedFiles, namedFile{name, t[name]})
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	if errors.Is(errors.Join(errs...), errUnsigned) {
		if errors.Is(errors.Join(d.signatureHints...), errRevokedKey) {
			errs = slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, errUnsigned) }) // they suggest --unsigned
		}
		errs = slices.Concat(d.signatureHints, errs)
	}
	return errors.Join(errs[:min(len(errs), 10)]...)
}

func (d *Batch) add(i supply.Item, parts map[digest.Digest]archive.File) {
	if d.Blobs == nil {
		d.Blobs = map[digest.Digest]archive.File{}
	}
	i.Blobs = map[digest.Digest]int64{}
	for part, f := range parts {
		i.Blobs[part], d.Blobs[part] = f.Size, f
	}
	d.Items = append(d.Items, i)
}

// addPackage adds a package to each of its suites. If no index provided item.Control, it is read from the package file.
func (d *Batch) addPackage(ctx context.Context, name string, f archive.File, item supply.Item, declaredSuites []string) (err error) {
	if item.Control == "" {
		if item.Control, err = Control(ctx, f); err != nil {
			return err
		}
	}
	item.Control = item.Control.WithoutIndexFields()
	if item.Name, err = item.Control.ID(); err != nil {
		return err
	}
	suites, err := d.targetSuites(name, item, declaredSuites)
	for _, item.Suite = range suites {
		d.add(item, map[digest.Digest]archive.File{item.Root: f})
	}
	return err
}

func (d *Batch) addImageArchive(f archive.File) error {
	t, err := d.Tar(f)
	if err != nil {
		return err
	}
	if !oci.IsArchive(t) {
		return errors.New("not an image archive; if it is a bundle, pass it as a separate argument")
	}
	return d.addImages(t)
}

func (d *Batch) addImages(t archive.Tree) error {
	images, err := oci.Read(t)
	if err != nil {
		return err
	}
	attachments, err := oci.Attachments(t, images)
	if err != nil {
		return err
	}
	for _, i := range slices.Concat(images, attachments) {
		manifest, err := i.Parts[i.Root].ReadAll(oci.LargestManifest)
		if err != nil {
			return fmt.Errorf("image %s: %w", i.Name, err)
		}
		subject, _ := oci.Referrer(manifest)
		d.add(supply.Item{Name: i.Name, Root: i.Root, Subject: subject}, i.Parts)
	}
	return nil
}
