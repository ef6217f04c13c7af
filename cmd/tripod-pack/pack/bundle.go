package pack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

const (
	indexFile   = "Packages"
	releaseFile = "InRelease"
	sbomFile    = "sbom.spdx.json"
)

// Bundle collects files to be signed together. Call Add for each input, then Write, and finally Close.
type Bundle struct {
	members map[string]bundleMember // keyed by path within the bundle
	suites  []string
	archive.Opened
}

// bundleMember is a package, an archive of images, or any other file.
type bundleMember struct {
	File
	sourcePath string
	sum        digest.Digest
	control    apt.Paragraph
	suite      string // empty unless the member is a package for one release
	images     []oci.Image
}

var (
	// portableNamePattern matches file names that are safe in InRelease and on the file system of any USB drive.
	portableNamePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._+~-]*$`)
	// reservedNamePattern matches file names that apt or the supply would mistake for repository metadata.
	reservedNamePattern = regexp.MustCompile(`(?i)^(images|Packages(\..*)?|.*Release(\.gpg)?)$`)
	tarSuffix           = regexp.MustCompile(`(?i)\.(tar|tgz|tar\.(gz|zst|bz2))$`)
	epochPattern        = regexp.MustCompile(`_[0-9]+:`)
)

// Add adds a Debian package, an image archive or any other file to the bundle.
func (b *Bundle) Add(ctx context.Context, file string) error {
	name, m, err := b.readMember(ctx, file)
	if err == nil {
		err = b.addMember(name, m)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

func (b *Bundle) readMember(ctx context.Context, file string) (name string, m bundleMember, err error) {
	fi, err := os.Stat(file)
	if err != nil {
		return "", m, errors.Unwrap(err)
	}
	if fi.IsDir() {
		return "", m, errors.New("this is a directory: specify the files in it")
	}
	f, err := b.File(file)
	if err != nil {
		return "", m, err
	}
	name, m = filepath.Base(file), bundleMember{File: File{f, 0o644 &^ f.DeniedRead}, sourcePath: file}
	switch {
	case isSecretKeyFile(f):
		return "", m, errors.New("this is a secret key, which must not be distributed: the public key is next to it, in FILE.gpg")
	case strings.EqualFold(filepath.Ext(name), ".deb"):
		if m.control, err = intake.Control(ctx, f); err != nil {
			return "", m, err
		}
		id, err := m.control.ID()
		return strings.ReplaceAll(epochPattern.ReplaceAllString(id, "_"), ":", "-") + ".deb", m, err
	case filepath.Ext(name) == intake.SuitePackageSuffix:
		return "", m, errors.New("this is a package for one release: rename it to NAME.deb, and add its directory with --suite")
	case !portableNamePattern.MatchString(name):
		return "", m, errors.New("the file name must begin with a letter or digit, and contain only letters, digits and . _ + ~ -: rename it")
	case tarSuffix.MatchString(name):
		m.File.File, m.images, err = ReadImages(&b.Opened, f)
		m.DeniedRead = f.DeniedRead
		return "images/" + tarSuffix.ReplaceAllString(name, "") + ".tar", m, err
	case reservedNamePattern.MatchString(name):
		return "", m, errors.New("the file name is reserved for a part of a repository: rename it")
	case fi.Mode()&0o100 != 0:
		m.Mode |= 0o111
	}
	return name, m, nil
}

// ReadImages validates an image archive, and returns the decompressed archive and its images.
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
	if !oci.IsArchive(t) && len(bundleRoots(t)) > 0 {
		return f, nil, errors.New("this is a bundle, not an image archive: carry it as it is, or make an update from it with `tripod-pack reduce`")
	}
	if !oci.IsArchive(t) {
		return f, nil, errors.New("not an image archive: create one with docker save, podman save or ctr images export")
	}
	images, err := oci.Read(t)
	return f, images, err
}

func (b *Bundle) addMember(name string, m bundleMember) (err error) {
	if m.sum, err = m.Digest(); err != nil {
		return err
	}
	for at, other := range b.members {
		if at == name && other.sum == m.sum {
			// The mode does not depend on the order of the inputs.
			m.DeniedRead |= other.DeniedRead
			m.Mode = (m.Mode | other.Mode) &^ m.DeniedRead
		} else if strings.EqualFold(at, name) { // USB drives often have case-insensitive file systems
			return fmt.Errorf("its path in the bundle, %s, collides with the different file %s: leave one out", name, other.sourcePath)
		}
		for _, i := range m.images {
			if slices.ContainsFunc(other.images, func(o oci.Image) bool { return o.Name == i.Name && o.Root != i.Root }) {
				return fmt.Errorf("%s has a different image named %s: leave one out", other.sourcePath, i.Name)
			}
		}
	}
	if b.members == nil {
		b.members = map[string]bundleMember{}
	}
	b.members[name] = m
	return nil
}

func (b *Bundle) memberNames() []string { return slices.Sorted(maps.Keys(b.members)) }

// Count returns the number of packages and images in the bundle.
func (b *Bundle) Count() (packages, images int) {
	for _, m := range b.members {
		if images += len(m.images); m.control != "" {
			packages++
		}
	}
	return packages, images
}

// Mode returns the mode of the bundle as an archive. Whoever may not read one of the members may not read the archive.
func (b *Bundle) Mode() fs.FileMode {
	mode := fs.FileMode(0o644)
	for _, m := range b.members {
		mode &^= m.DeniedRead
	}
	return mode
}

// Name returns the name of the bundle at the path out. It is also the top-level directory in the archive.
func Name(out string) string { return strings.TrimSuffix(filepath.Base(out), ".tar") }

// Write signs the bundle and writes it to out: as an archive if out ends in .tar, and otherwise as a directory.
func (b *Bundle) Write(out string, key apt.Key, date time.Time) error {
	files, err := b.signedFiles(key)
	switch {
	case err != nil:
		return err
	case !strings.HasSuffix(out, ".tar") && tarSuffix.MatchString(out):
		return fmt.Errorf("%s: a bundle is not compressed, because its contents already are: use a name that ends in .tar", out)
	case !strings.HasSuffix(out, ".tar"):
		return writeDirectory(out, files)
	case strings.HasPrefix(filepath.Base(out), "."):
		return fmt.Errorf("%s: the name must not begin with a dot, because it is also the name of the directory in the archive", out)
	}
	return Write(out, b.Mode(), func(w io.Writer) error { return Tar(w, Name(out), files, date) })
}

// signedFiles returns the bundle's members together with the Packages index and the signed InRelease.
func (b *Bundle) signedFiles(key apt.Key) (map[string]File, error) {
	if packages, images := b.Count(); packages+images == 0 {
		return nil, errors.New("a bundle needs a package (.deb) or an image archive (.tar), and none was given")
	}
	files := map[string]File{}
	var index []byte
	var listed []apt.File
	for _, name := range b.memberNames() {
		m := b.members[name]
		files[name] = m.File
		if len(b.suites) > 0 && (strings.EqualFold(name, "dists") || strings.EqualFold(name, "pool")) {
			return nil, fmt.Errorf("%s: the file name is reserved in a bundle with suites: rename it", m.sourcePath)
		}
		if m.suite != "" {
			continue
		}
		if f := (apt.File{Path: name, Size: m.Size, SHA256: m.sum.Encoded()}); m.control != "" {
			index = append(index, apt.Entry(m.control, f)...)
		} else {
			listed = append(listed, f)
		}
	}
	listed = slices.Insert(listed, 0, releaseEntry(indexFile, index))
	for _, suite := range b.Suites() {
		entry, err := b.signSuite(files, suite, key)
		if err != nil {
			return nil, err
		}
		listed = append(listed, entry)
	}
	var header []byte
	if len(b.suites) > 0 {
		header = fmt.Appendf(nil, "%s: %s\n", intake.SuitesField, strings.Join(b.Suites(), " "))
	}
	// The release has a fixed date, because apt rejects a date in the future and ignores a release older than the
	// previous one.
	release, err := key.Sign(append(header, apt.Release(intake.BundleOrigin, apt.Epoch, listed...)...))
	files[indexFile], files[releaseFile] = File{archive.Bytes(index), 0o644}, File{archive.Bytes(release), 0o644}
	return files, err
}
