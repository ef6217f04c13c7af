package pack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/supply/apt"
	"github.com/tripod-cluster/tripod/supply/archive"
	"github.com/tripod-cluster/tripod/supply/intake"
	"github.com/tripod-cluster/tripod/supply/oci"
)

const (
	indexFile   = "Packages"
	releaseFile = "InRelease"
	sbomFile    = "sbom.spdx.json"
)

// Bundle is what is to be signed together. Add each input, Write it, and Close it in the end.
type Bundle struct {
	members map[string]member // by their paths in it
	archive.Opened
}

// member is a package, an archive of images, or any other file.
type member struct {
	File
	from    string
	sum     digest.Digest
	control apt.Paragraph
	images  []oci.Image
}

var (
	// plainName stands in a line of InRelease, and on the file system of any stick.
	plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._+~-]*$`)
	// ownName is what apt and the supply would take for a part of the repository.
	ownName   = regexp.MustCompile(`(?i)^(images|Packages(\..*)?|.*Release(\.gpg)?)$`)
	tarSuffix = regexp.MustCompile(`(?i)\.(tar|tgz|tar\.(gz|zst|bz2))$`)
	epoch     = regexp.MustCompile(`_[0-9]+:`)
)

// Add takes a package, an archive of images or another file.
func (b *Bundle) Add(ctx context.Context, file string) error {
	name, m, err := b.read(ctx, file)
	if err == nil {
		err = b.put(name, m)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

func (b *Bundle) read(ctx context.Context, file string) (name string, m member, err error) {
	fi, err := os.Stat(file)
	if err != nil {
		return "", m, errors.Unwrap(err)
	}
	if fi.IsDir() {
		return "", m, errors.New("it is a directory: name the files in it")
	}
	f, err := b.File(file)
	if err != nil {
		return "", m, err
	}
	name, m = filepath.Base(file), member{File: File{f, 0o644}, from: file}
	switch {
	case isSecret(f):
		return "", m, errors.New("it is a secret key, which must not be handed out: the public one is beside it, as FILE.gpg")
	case strings.EqualFold(filepath.Ext(name), ".deb"):
		if m.control, err = intake.Control(ctx, f); err != nil {
			return "", m, err
		}
		id, err := m.control.ID()
		return strings.ReplaceAll(epoch.ReplaceAllString(id, "_"), ":", "-") + ".deb", m, err
	case !plainName.MatchString(name):
		return "", m, errors.New("its name must begin with a letter or digit, and have only those and . _ + ~ -: rename it")
	case tarSuffix.MatchString(name):
		m.File.File, m.images, err = ReadImages(&b.Opened, f)
		return "images/" + tarSuffix.ReplaceAllString(name, "") + ".tar", m, err
	case ownName.MatchString(name):
		return "", m, errors.New("its name is that of a part of a repository: rename it")
	case fi.Mode()&0o100 != 0:
		m.Mode = 0o755
	}
	return name, m, nil
}

// ReadImages checks an archive of images, and returns it without compression.
func ReadImages(o *archive.Opened, f archive.File) (archive.File, []oci.Image, error) {
	plain, err := archive.Decompressed(f)
	if err == nil && plain != nil {
		f, err = o.Spool(plain)
	}
	if err != nil {
		return f, nil, fmt.Errorf("decompress it: %w", err)
	}
	t, err := o.Tar(f)
	if err != nil {
		return f, nil, err
	}
	if !oci.IsArchive(t) {
		return f, nil, errors.New("it is no archive of images, as docker save, podman save and ctr images export write one")
	}
	images, err := oci.Read(t)
	return f, images, err
}

func (b *Bundle) put(name string, m member) (err error) {
	if m.sum, err = m.Digest(); err != nil {
		return err
	}
	for at, other := range b.members {
		if at == name && other.sum == m.sum {
			m.Mode |= other.Mode // whichever came first
		} else if strings.EqualFold(at, name) { // as a stick's file system sees it
			return fmt.Errorf("it would be %s in the bundle, and so would %s, which differs: leave one out", name, other.from)
		}
		for _, i := range m.images {
			if slices.ContainsFunc(other.images, func(o oci.Image) bool { return o.Name == i.Name && o.Root != i.Root }) {
				return fmt.Errorf("%s has another image of the name %s: leave one out", other.from, i.Name)
			}
		}
	}
	if b.members == nil {
		b.members = map[string]member{}
	}
	b.members[name] = m
	return nil
}

func (b *Bundle) names() []string { return slices.Sorted(maps.Keys(b.members)) }

// Count is how many packages and images it has.
func (b *Bundle) Count() (packages, images int) {
	for _, m := range b.members {
		if images += len(m.images); m.control != "" {
			packages++
		}
	}
	return packages, images
}

// Name is that of the bundle which is written to out, and of the top directory in its archive.
func Name(out string) string { return strings.TrimSuffix(filepath.Base(out), ".tar") }

// Write signs it, as an archive if out ends in .tar, else as a directory.
func (b *Bundle) Write(out string, key apt.Key, date time.Time) error {
	if packages, images := b.Count(); packages+images == 0 {
		return errors.New("a bundle needs a package (.deb) or an archive of images (.tar), and none was named")
	}
	files, err := b.signed(key)
	switch {
	case err != nil:
		return err
	case !strings.HasSuffix(out, ".tar") && tarSuffix.MatchString(out):
		return fmt.Errorf("%s: a bundle is not compressed, since what it holds is: let its name end in .tar", out)
	case !strings.HasSuffix(out, ".tar"):
		return writeDirectory(out, files)
	case strings.HasPrefix(filepath.Base(out), "."):
		return fmt.Errorf("%s: its name is that of the directory in it, and may not begin with a dot", out)
	}
	return Write(out, 0o644, func(w io.Writer) error { return Tar(w, Name(out), files, date) })
}

// signed is its members, with the index and the signature.
func (b *Bundle) signed(key apt.Key) (map[string]File, error) {
	files := map[string]File{}
	var index []byte
	var named []apt.File
	for _, name := range b.names() {
		m := b.members[name]
		files[name] = m.File
		if f := (apt.File{Path: name, Size: m.Size, SHA256: m.sum.Encoded()}); m.control != "" {
			index = append(index, apt.Entry(m.control, f)...)
		} else {
			named = append(named, f)
		}
	}
	named = slices.Insert(named, 0, apt.File{Path: indexFile, Size: int64(len(index)), SHA256: digest.FromBytes(index).Encoded()})
	// Not the date of its files: apt refuses one of the future by the host's clock, and ignores one that is older than the last.
	release, err := key.Sign(apt.Release("Tripod", apt.Epoch, named...))
	files[indexFile], files[releaseFile] = File{archive.Bytes(index), 0o644}, File{archive.Bytes(release), 0o644}
	return files, err
}
