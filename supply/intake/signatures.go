package intake

import (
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

	"github.com/tripod-cluster/tripod/supply/apt"
	"github.com/tripod-cluster/tripod/supply/archive"
)

// maxReleaseSize is several times the size of Debian's Release file.
const maxReleaseSize = 8 << 20

// signedFiles records which of the input files are covered by a trusted signature.
type signedFiles struct {
	controlByDigest map[digest.Digest]apt.Paragraph // control fields by digest; empty for an image archive
	canonicalNames  map[string]bool                 // the canonicalName of each signed file, to detect modified content
}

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
	w := signedFiles{map[digest.Digest]apt.Paragraph{}, map[string]bool{}}
	presentDigests, presentNames := map[digest.Digest]bool{}, map[string]bool{}
	for name, sum := range digests {
		presentDigests[sum], presentNames[canonicalName(name)] = true, true
	}
	names := slices.Sorted(maps.Keys(t))
	indexes := map[digest.Digest]bool{}
	required := map[string]bool{} // files of flat repositories such as bundles, which must be complete
	for _, name := range names {
		release, err := d.verifyRelease(t, name)
		if errors.Is(err, apt.ErrUnknownKey) {
			d.signatureHints = append(d.signatureHints, fmt.Errorf("%s: %w: if you trust the publisher, put their key into /etc/controld/keyrings", name, err))
		} else if err != nil {
			return w, fmt.Errorf("%s: %w", name, err)
		}
		if code, _, _ := strings.Cut(release.Get("Codename"), "-"); release.Get("NotAutomatic") == "yes" || strings.HasPrefix(release.Get("Origin"), "Debian") && code != d.Codename {
			d.signatureHints = append(d.signatureHints, fmt.Errorf("%s: its packages are for %s and would replace the %s packages on every host", name, release.Get("Codename"), d.Codename))
			continue
		}
		files := apt.Files(release)
		flat := strings.HasSuffix("/"+name, "/InRelease") && slices.ContainsFunc(files, func(f apt.File) bool { return f.Path == "Packages" })
		for _, f := range files {
			filePath := path.Join(path.Dir(name), f.Path)
			if isArchive(f.Path) {
				w.controlByDigest[sha256(f.SHA256)], w.canonicalNames[canonicalName(f.Path)] = "", true
			} else {
				indexes[sha256(f.SHA256)] = true
			}
			if flat && (f.Path == "Packages" || isArchive(f.Path)) {
				if _, ok := t[filePath]; !ok {
					return w, missingFileError(filePath)
				}
				required[filePath] = true
			}
		}
	}
	for _, name := range names {
		if !strings.Contains(path.Base(name), "Packages") || isPackage(name) {
			continue
		}
		index, err := d.openIndex(ctx, name, t[name], indexes)
		if err == nil && index == nil && required[name] {
			err = errors.New("content does not match the signed checksum: the file is damaged or was modified")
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
				w.controlByDigest[sum] = p
			}
			if presentNames[canonicalName(file)] {
				w.canonicalNames[canonicalName(file)] = true
			} else if required[name] && !presentDigests[sum] {
				return w, missingFileError(path.Join(path.Dir(name), file))
			}
		}
	}
	return w, nil
}

func missingFileError(name string) error {
	return fmt.Errorf("missing %s, which the signature lists: copy the bundle again", name)
}

// verifyRelease verifies a signed Release or InRelease file and returns its text. It returns "" for any other file.
func (d *Batch) verifyRelease(t archive.Tree, name string) (text apt.Paragraph, err error) {
	detached, isDetached := t[name+".gpg"]
	if !strings.HasSuffix(name, "InRelease") && (!strings.HasSuffix(name, "Release") || !isDetached) {
		return "", nil
	}
	b, err := t[name].ReadAll(maxReleaseSize)
	if err != nil {
		return "", err
	}
	var signer string
	if isDetached {
		var signature []byte
		if signature, err = detached.ReadAll(maxReleaseSize); err == nil {
			text = apt.Paragraph(b)
			signer, err = d.Keys.Check(b, signature)
		}
	} else {
		text, signer, err = d.Keys.Open(b)
	}
	if err != nil {
		return "", err
	}
	if !slices.Contains(d.Signers, signer) {
		d.Signers = append(d.Signers, signer)
	}
	return text, nil
}

// openIndex returns the decompressed content of a Packages index if its compressed or decompressed digest is signed,
// and nil otherwise.
func (d *Batch) openIndex(ctx context.Context, name string, f archive.File, signed map[digest.Digest]bool) (io.Reader, error) {
	sum, err := f.Digest()
	if err != nil {
		return nil, err
	}
	isSigned := signed[sum]
	if ext := path.Ext(name); slices.Contains([]string{".gz", ".xz", ".lz4", ".zst", ".bz2"}, ext) && (isSigned || ext == ".lz4" || ext == ".gz") {
		// apt recompresses the lists that it downloads, so only the decompressed content still matches a signed digest.
		if f, err = d.decompress(ctx, f, ext); err != nil && isSigned {
			return nil, err
		} else if err == nil {
			sum, err = f.Digest()
			isSigned = isSigned || err == nil && signed[sum]
		}
	}
	if !isSigned {
		return nil, nil
	}
	return f.Reader(), nil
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
