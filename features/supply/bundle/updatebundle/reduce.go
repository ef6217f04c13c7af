package updatebundle

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// Savings counts what Reduce has omitted.
type Savings struct {
	Packages int
	Blobs    int // layers, configurations and manifests of images
	Bytes    int64
}

// Reduce returns the files of an update bundle that omits siteBlobs from the full bundle. requiredImages maps the images
// that the supply must already have to the packages that use them. The files are valid until o is closed.
func Reduce(o *archive.Opened, full archive.Tree, siteBlobs map[digest.Digest]int64, requiredImages map[string]string) (archive.Tree, Savings, error) {
	m := manifest{Version: formatVersion, Files: map[string]reducedFile{}, RequiredImages: requiredImages}
	update, finder := archive.Tree{}, NewFinder(siteBlobs)
	var saved Savings
	for name, f := range full {
		omitted, err := finder.Find(f)
		if err != nil {
			return nil, saved, fmt.Errorf("%s: %w", name, err)
		}
		// Without InRelease and setup in their places, nobody can mistake the update for a repository to install from.
		if len(omitted) == 0 && name != "InRelease" && name != "setup" && !isCompressible(f) {
			update[name] = f
			continue
		}
		reduced := reducedFile{f.Size, omitted}
		m.Files[name] = reduced
		saved.Bytes += f.Size - reduced.remainderSize()
		if reduced.remainderSize() == 0 {
			saved.Packages += len(omitted)
			continue
		}
		saved.Blobs += len(omitted)
		if update[remainderPath(name)], err = compressRemainder(o, f, omitted); err != nil {
			return nil, saved, fmt.Errorf("%s: %w", name, err)
		}
	}
	text, err := json.Marshal(m)
	update[manifestFile] = archive.Bytes(append(text, '\n'))
	update[versionGuardFile] = archive.Bytes([]byte("This is an update bundle. If controld reports an error about this file, it is too old: add the full bundle instead.\n"))
	return update, saved, err
}

// isCompressible reports whether f is an archive or package that may contain uncompressed layers.
func isCompressible(f archive.File) bool {
	if data, _, ok := dataMember(f); ok {
		f = data
	}
	return isPlainTar(f)
}

// compressRemainder returns the gzip-compressed bytes of f outside the omitted ranges.
func compressRemainder(o *archive.Opened, f archive.File, omitted []BlobRange) (archive.File, error) {
	var kept []io.Reader
	var offset int64
	for _, r := range omitted {
		kept = append(kept, io.NewSectionReader(f, offset, r.Offset-offset))
		offset = r.Offset + r.Size
	}
	kept = append(kept, io.NewSectionReader(f, offset, f.Size-offset))
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // fails only for an invalid level
		_, err := io.Copy(z, io.MultiReader(kept...))
		_ = w.CloseWithError(errors.Join(err, z.Close()))
	}()
	return o.Spool(r)
}
