package updatebundle

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/imagearchive"
)

// These names cannot collide with those in a full bundle, which begin with a letter or digit.
const (
	manifestFile = "_update/manifest.json"
	// versionGuardFile stops a controld that does not know update bundles. It fails to parse the file as a signature,
	// even with --unsigned, and prints its name.
	versionGuardFile = "_update/needs-a-newer-controld.InRelease"
)

const (
	formatVersion   = 1
	maxManifestSize = 64 << 20
	maxFileSize     = 1 << 50 // keeps sums of offsets and sizes from overflowing
)

// remainderPath returns the path of the gzip file with the bytes that remain of a reduced file.
func remainderPath(name string) string { return path.Join("_update", name+".part") }

type manifest struct {
	Version int `json:"version"`
	// Files is keyed by the path in the full bundle. Files that are not listed are stored unchanged.
	Files map[string]reducedFile `json:"files"`
	// RequiredImages maps each image that an application expects to find in the supply to that application's package.
	RequiredImages map[string]string `json:"requiredImages,omitempty"`
}

type reducedFile struct {
	Size    int64       `json:"size"`
	Omitted []BlobRange `json:"omitted,omitempty"` // sorted by offset
}

// BlobRange is the position of a blob within a file, in bytes.
type BlobRange struct {
	Offset int64         `json:"offset"`
	Size   int64         `json:"size"`
	Digest digest.Digest `json:"digest"`
}

func (f reducedFile) remainderSize() int64 {
	size := f.Size
	for _, r := range f.Omitted {
		size -= r.Size
	}
	return size
}

func (f reducedFile) isValid() bool {
	if f.Size < 0 || f.Size > maxFileSize {
		return false
	}
	var end int64
	for _, r := range f.Omitted {
		if oci.Valid(r.Digest) != nil || r.Offset < end || r.Size <= 0 || r.Size > f.Size-r.Offset {
			return false
		}
		end = r.Offset + r.Size
	}
	return true
}

func damagedError(name string) error {
	return fmt.Errorf("%s is missing or damaged: copy the update bundle again", name)
}

func readManifest(t archive.Tree, name string) (m manifest, err error) {
	text, err := t[name].ReadAll(maxManifestSize) // a missing file reads as empty
	if err == nil {
		err = imagearchive.DecodeJSON(text, &m)
	}
	if errors.Is(err, imagearchive.ErrJSONLimit) {
		return m, fmt.Errorf("%s has too many entries: add the full bundle instead", name)
	}
	if m.Version > formatVersion {
		return m, errors.New("this update bundle needs a newer controld: build it with the tripod-pack of this cluster's version, or add the full bundle")
	}
	if err != nil || m.Version != formatVersion {
		return m, damagedError(name)
	}
	for file, f := range m.Files {
		if !fs.ValidPath(file) || strings.HasPrefix(file, path.Dir(manifestFile)+"/") || !f.isValid() {
			return m, damagedError(name)
		}
	}
	return m, nil
}
