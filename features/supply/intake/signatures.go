package intake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// maxReleaseSize is several times the size of Debian's Release file.
const maxReleaseSize = 8 << 20

// signedFiles records which of the input files are covered by a trusted signature.
type signedFiles struct {
	controlByDigest map[digest.Digest]apt.Paragraph // control fields by digest; empty for an image archive
	canonicalNames  map[string]bool                 // the canonicalName of each signed file, to detect modified content
	// suitesByDigest has the suites whose indexes list a package. Untrusted indexes count for packages that no trusted
	// index lists, so that --unsigned does not move a package to another release.
	suitesByDigest map[digest.Digest][]string
	modified       map[string]bool // the paths of a bundle's packages that differ from its index
}

// indexSource describes a Release file that lists a Packages index.
type indexSource struct {
	suite   string // empty if the Release file names none
	trusted bool
}

func anyTrusted(sources []indexSource) bool {
	return slices.ContainsFunc(sources, func(s indexSource) bool { return s.trusted })
}

var indexCompressions = []string{".gz", ".xz", ".lz4", ".zst", ".bz2"}

// releaseContents collects what the Release files of a tree list.
type releaseContents struct {
	indexes map[digest.Digest][]indexSource
	// required maps the path of each index of a bundle, which must be complete, to the bundle's directory.
	required map[string]string
}

var errModified = errors.New("content does not match the signed checksum: the file is damaged or was modified")

var errRevokedKey = errors.New("signed by a revoked key")

// canonicalName returns a file's base name without the epoch that apt's cache adds to package file names.
func canonicalName(name string) string {
	name = path.Base(name)
	if plain, err := url.PathUnescape(name); err == nil {
		name = plain
	}
	if pkg, rest, ok := strings.Cut(name, "_"); ok && strings.Contains(rest, ":") {
		return pkg + "_" + rest[strings.Index(rest, ":")+1:]
	}
	return name
}

func sha256(hex string) digest.Digest { return digest.NewDigestFromEncoded(digest.SHA256, hex) }

// verifySignatures verifies every Release file in t and returns the files that they cover, directly or through an
// index.
func (d *Batch) verifySignatures(ctx context.Context, t archive.Tree, digests map[string]digest.Digest) (signedFiles, error) {
	w := signedFiles{map[digest.Digest]apt.Paragraph{}, map[string]bool{}, map[digest.Digest][]string{}, map[string]bool{}}
	presentDigests, presentNames := map[digest.Digest]bool{}, map[string]bool{}
	for name, sum := range digests {
		presentDigests[sum], presentNames[canonicalName(name)] = true, true
	}
	names := slices.Sorted(maps.Keys(t))
	listed := releaseContents{map[digest.Digest][]indexSource{}, map[string]string{}}
	for _, name := range names {
		if err := d.readRelease(t, name, listed, w); err != nil {
			return w, err
		}
	}
	sourcesByPackage := map[digest.Digest][]indexSource{}
	for _, name := range names {
		if !strings.Contains(path.Base(name), "Packages") || isPackage(name) {
			continue
		}
		index, sources, err := d.openIndex(ctx, name, t[name], listed.indexes)
		trusted := anyTrusted(sources)
		bundleDir, required := listed.required[name]
		if err == nil && !trusted && required {
			err = errModified
		}
		if err != nil {
			return w, fmt.Errorf("%s: %w", name, err)
		}
		if index == nil {
			continue
		}
		for p, err := range apt.Paragraphs(index) {
			if err != nil {
				return w, fmt.Errorf("%s: %w", name, err)
			}
			file, sum := p.Get("Filename"), sha256(p.Get("SHA256"))
			if presentDigests[sum] {
				sourcesByPackage[sum] = append(sourcesByPackage[sum], sources...)
			}
			if !trusted {
				continue
			}
			if presentNames[canonicalName(file)] {
				w.canonicalNames[canonicalName(file)] = true
			}
			switch file = path.Join(bundleDir, file); {
			case presentDigests[sum]:
				w.controlByDigest[sum] = p
			case required && digests[file] == "":
				return w, missingFileError(file)
			case required:
				w.modified[file] = true
			}
		}
	}
	for sum, sources := range sourcesByPackage {
		_, signed := w.controlByDigest[sum]
		for _, s := range sources {
			if s.trusted == signed && s.suite != "" && !slices.Contains(w.suitesByDigest[sum], s.suite) {
				w.suitesByDigest[sum] = append(w.suitesByDigest[sum], s.suite)
			}
		}
	}
	return w, nil
}

// readRelease records the indexes of a Release file in listed, and its image archives in w. It ignores other files.
func (d *Batch) readRelease(t archive.Tree, name string, listed releaseContents, w signedFiles) error {
	release, trusted, err := d.verifyRelease(t, name)
	if errors.Is(err, errRevokedKey) {
		d.signatureHints = append(d.signatureHints, fmt.Errorf("%s: %w: do not use these files; ask the publisher for ones that are signed with the new key", name, err))
	} else if errors.Is(err, apt.ErrUnknownKey) {
		d.signatureHints = append(d.signatureHints, fmt.Errorf("%s: %w: if you trust the publisher, put their key into /etc/controld/keyrings with `controld supply keys add`", name, err))
	} else if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	suite := declaredSuite(release)
	otherDebian := d.Codename != "" && strings.HasPrefix(release.Get("Origin"), "Debian") && suite != "debian-"+d.Codename
	if trusted && (otherDebian || release.Get("NotAutomatic") == "yes") {
		d.signatureHints = append(d.signatureHints, fmt.Errorf("%s: its packages are for %s and would replace the regular packages on the hosts", name, cmp.Or(release.Get("Suite"), release.Get("Codename"))))
		trusted = false
	}
	if !trusted && !d.Unsigned {
		return nil
	}
	bundleDir, isBundle := path.Dir(name), listsFile(release, "Packages")
	if release.Get("Origin") == BundleOrigin && !isBundle { // dists/SUITE/InRelease
		bundleDir, isBundle = path.Join(bundleDir, "../.."), true
	}
	isBundle = isBundle && trusted && path.Base(name) == "InRelease" // apt's copy of a list has another name
	for _, f := range apt.Files(release) {
		sum, filePath := sha256(f.SHA256), path.Join(path.Dir(name), f.Path)
		if !isArchive(f.Path) {
			listed.indexes[sum] = append(listed.indexes[sum], indexSource{suite, trusted})
		} else if trusted {
			w.controlByDigest[sum], w.canonicalNames[canonicalName(f.Path)] = "", true
		}
		isSuiteRelease := suite == supply.AllSuites && path.Base(f.Path) == "InRelease"
		if isBundle && (path.Base(f.Path) == "Packages" || isSuiteRelease || isArchive(f.Path)) {
			if _, ok := t[filePath]; !ok {
				return missingFileError(filePath)
			}
			if isSuiteRelease {
				if actual, err := t[filePath].Digest(); actual != sum {
					return fmt.Errorf("%s: %w", filePath, cmp.Or(err, errModified))
				}
			}
			listed.required[filePath] = bundleDir
		}
	}
	return nil
}

func missingFileError(name string) error {
	return fmt.Errorf("missing %s, which the signature lists: copy the bundle again", name)
}

// verifyRelease returns the text of a Release or InRelease file, and whether a trusted key signed it. It returns the
// text together with apt.ErrUnknownKey or errRevokedKey too, and "" for any other file.
func (d *Batch) verifyRelease(t archive.Tree, name string) (text apt.Paragraph, trusted bool, err error) {
	if !strings.HasSuffix(name, "Release") {
		return "", false, nil
	}
	b, err := t[name].ReadAll(maxReleaseSize)
	detached, isDetached := t[name+".gpg"]
	if !isDetached && !strings.HasSuffix(name, "InRelease") {
		return apt.Paragraph(b), false, nil // an unreadable file of this name need not be a Release file
	}
	if err != nil {
		return "", false, err
	}
	release := releaseSignature{Text: b}
	if isDetached {
		if release.Detached, err = detached.ReadAll(maxReleaseSize); err != nil {
			return "", false, err
		}
	}
	text, signer, err := release.verify(d.Keys)
	if errors.Is(err, apt.ErrUnknownKey) {
		for _, key := range d.revokedKeys {
			if _, _, err := release.verify(key.Keyring); !errors.Is(err, apt.ErrUnknownKey) {
				return text, false, fmt.Errorf("%w, %s", errRevokedKey, key.Signer)
			}
		}
	}
	if err != nil {
		return text, false, err
	}
	d.releases = append(d.releases, release)
	if !slices.Contains(d.Signers, signer) {
		d.Signers = append(d.Signers, signer)
	}
	return text, true, nil
}

// openIndex returns the decompressed content of a Packages index, and the Release files that list its compressed or
// decompressed digest. It returns nil if there are none.
func (d *Batch) openIndex(ctx context.Context, name string, f archive.File, listed map[digest.Digest][]indexSource) (io.Reader, []indexSource, error) {
	sum, err := f.Digest()
	if err != nil {
		return nil, nil, err
	}
	sources, signedForm := listed[sum], namedFile{name, f}
	if ext := path.Ext(name); slices.Contains(indexCompressions, ext) && (sources != nil || ext == ".lz4" || ext == ".gz") {
		// apt recompresses the lists that it downloads, so only the decompressed content still matches a signed digest.
		if f, err = d.decompress(ctx, f, ext); err == nil {
			sum, err = f.Digest()
		}
		if err == nil {
			sources = slices.Concat(sources, listed[sum])
			if anyTrusted(listed[sum]) {
				signedForm = namedFile{strings.TrimSuffix(name, ext), f}
			}
		} else if sources != nil {
			return nil, nil, err
		}
	}
	if len(sources) == 0 {
		return nil, nil, nil
	}
	if anyTrusted(sources) {
		d.listedFiles = append(d.listedFiles, signedForm)
	}
	return f.Reader(), sources, nil
}

// decompress runs apt-helper, which supports all of apt's compression formats and selects one by file extension.
func (d *Batch) decompress(ctx context.Context, f archive.File, ext string) (archive.File, error) {
	dir, err := os.MkdirTemp("", "tripod-")
	if err != nil {
		return f, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	link := filepath.Join(dir, "Packages"+ext)
	if err := os.Symlink("/dev/stdin", link); err != nil {
		return f, err
	}
	c := exec.CommandContext(ctx, "/usr/lib/apt/apt-helper", "cat-file", link)
	c.Stdin = f.Reader()
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return f, fmt.Errorf("decompress the index: %w", err)
	}
	plain, err := d.Spool(io.LimitReader(out, 1<<30))
	_ = out.Close() // stops apt-helper if its output exceeds the limit
	if err := errors.Join(err, c.Wait()); err != nil {
		return f, fmt.Errorf("decompress the index: %w", err)
	}
	return plain, nil
}
