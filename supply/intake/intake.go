// Package intake reads what an operator brings to the supply, and believes only what a trusted key has signed.
//
// A signed Release names files by their hashes: indexes, which name packages by theirs, and archives of images. So a file
// is known by its bytes, wherever it lies and whatever it is called: a bundle, a part of Debian's mirror, and
// /var/lib/apt/lists beside downloaded packages are all read alike.
package intake

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/apt"
	"github.com/tripod-cluster/tripod/supply/archive"
	"github.com/tripod-cluster/tripod/supply/oci"
)

// Delivery is what has been read and checked. Set Keys and Unsigned, Read each path, and Close it in the end.
type Delivery struct {
	Keys apt.Keyring
	// Unsigned takes files that no signature covers. It excuses none that a signature names otherwise.
	Unsigned bool
	// Codename is that of the hosts' Debian. The supply is one repository, in which the packages of another would be upgrades.
	Codename string

	Items   []supply.Item
	Blobs   map[digest.Digest]archive.File
	Signers []string

	archive.Opened
	doubts []error // why a file may be without a signature that counts
}

// Trust adds the keys in files, and in the files of directories. One that cannot be read is named when a key is missed.
func (d *Delivery) Trust(paths ...string) {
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
			b, err := os.ReadFile(file)
			if err == nil && len(b) > 0 {
				err = d.Keys.Add(b)
			}
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				d.doubts = append(d.doubts, fmt.Errorf("%s: %w", file, err))
			}
		}
	}
}

// Read takes a directory, an archive of one, a package or an archive of images.
func (d *Delivery) Read(ctx context.Context, name string) error {
	had := len(d.Items)
	d.Reserve = cmp.Or(d.Reserve, supply.Reserve) // the temporary directory is usually on the store's disk
	err := d.read(ctx, name)
	if err == nil && len(d.Items) == had {
		err = errors.New("it has no package and no archive of images")
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (d *Delivery) read(ctx context.Context, name string) error {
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
		return d.tree(ctx, t)
	case !d.Unsigned:
		return errUnsigned
	}
	return d.images(t)
}

var errUnsigned = errors.New("no signature covers it: bring it in a bundle, or vouch for it with --unsigned")

func isPackage(name string) bool { return strings.EqualFold(path.Ext(name), ".deb") }

func isArchive(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc([]string{".tar", ".tar.gz", ".tgz", ".tar.zst", ".tar.bz2"}, func(ext string) bool { return strings.HasSuffix(name, ext) })
}

func (d *Delivery) tree(ctx context.Context, t archive.Tree) error {
	digests := map[string]digest.Digest{}
	for name, f := range t {
		if isPackage(name) || isArchive(name) {
			var err error
			if digests[name], err = f.Digest(); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	word, err := d.signed(ctx, t, digests)
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(digests)) {
		control, vouched := word.files[digests[name]]
		switch {
		case !vouched && word.names[plainName(name)]:
			err = errors.New("its bytes are not those that were signed: it is damaged, or was changed")
		case !vouched && !d.Unsigned:
			err = errUnsigned
		case isPackage(name):
			err = d.pack(ctx, t[name], digests[name], control)
		default:
			err = d.archive(t[name])
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	if errors.Is(errors.Join(errs...), errUnsigned) {
		errs = slices.Concat(d.doubts, errs)
	}
	return errors.Join(errs[:min(len(errs), 10)]...)
}

func (d *Delivery) add(i supply.Item, parts map[digest.Digest]archive.File) {
	if d.Blobs == nil {
		d.Blobs = map[digest.Digest]archive.File{}
	}
	i.Blobs = map[digest.Digest]int64{}
	for part, f := range parts {
		i.Blobs[part], d.Blobs[part] = f.Size, f
	}
	d.Items = append(d.Items, i)
}

// pack takes a package, which is asked itself where no index tells of it.
func (d *Delivery) pack(ctx context.Context, f archive.File, sum digest.Digest, control apt.Paragraph) (err error) {
	if control == "" {
		if control, err = Control(ctx, f); err != nil {
			return err
		}
	}
	id, err := control.ID()
	if err == nil {
		d.add(supply.Item{Name: id, Root: sum, Control: control.Own()}, map[digest.Digest]archive.File{sum: f})
	}
	return err
}

// Control is what a package says of itself. One that dpkg could not unpack is refused.
func Control(ctx context.Context, deb archive.File) (apt.Paragraph, error) {
	var control, why bytes.Buffer
	for _, args := range [][]string{{"--fsys-tarfile"}, {"--field"}} {
		c := exec.CommandContext(ctx, "dpkg-deb", append(args, "/dev/stdin")...)
		if c.Stdin, c.Stderr = deb.Reader(), &why; args[0] == "--field" {
			c.Stdout = &control
		}
		if err := c.Run(); err != nil {
			return "", fmt.Errorf("it is no Debian package, or a damaged one: %w: %s", err, bytes.TrimSpace(why.Bytes()))
		}
	}
	return apt.Paragraph(control.String()), nil
}

func (d *Delivery) archive(f archive.File) error {
	t, err := d.Tar(f)
	if err != nil {
		return err
	}
	if !oci.IsArchive(t) {
		return errors.New("it is no archive of images; if it is a bundle, name it by itself")
	}
	return d.images(t)
}

func (d *Delivery) images(t archive.Tree) error {
	images, err := oci.Read(t)
	if err != nil {
		return err
	}
	attachments, err := oci.Attachments(t, images)
	if err != nil {
		return err
	}
	for _, i := range slices.Concat(images, attachments) {
		manifest, err := i.Parts[i.Root].Small(oci.LargestManifest)
		if err != nil {
			return fmt.Errorf("image %s: %w", i.Name, err)
		}
		subject, _ := oci.Referrer(manifest)
		d.add(supply.Item{Name: i.Name, Root: i.Root, Subject: subject}, i.Parts)
	}
	return nil
}
