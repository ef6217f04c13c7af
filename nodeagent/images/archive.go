package images

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/imagearchive"
)

// maxZstdWindow accepts archives compressed with zstd --long=31.
const maxZstdWindow = 1 << 31

// maxIndexSize limits how many bytes of index.json or manifest.json are read.
const maxIndexSize = 8 << 20

// errTruncated means that copying the archive was interrupted or is still in progress.
var errTruncated = errors.New("the archive is cut off: copy it again")

// isArchiveName reports whether a file name looks like an image archive. The compression is detected from the content.
func isArchiveName(name string) bool {
	if strings.HasPrefix(name, ".") {
		return false
	}
	name = strings.ToLower(strings.TrimSpace(name))
	return slices.ContainsFunc([]string{".tar", ".tar.gz", ".tgz", ".tar.zst", ".tzst", ".tar.zstd", ".tar.bz2", ".tbz2", ".tar.xz", ".txz"},
		func(s string) bool { return strings.HasSuffix(name, s) })
}

// openArchive returns the decompressed tar stream of a file. plain reports that the file is not compressed.
func openArchive(path string) (r io.ReadCloser, plain bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, false, err
	}
	defer func() {
		if err != nil {
			f.Close()
		}
	}()
	info, err := f.Stat()
	if err != nil {
		return nil, false, err
	}
	if info.Size() == 0 {
		return nil, false, errors.New("the file is empty: copy it again")
	}
	compression, err := imagearchive.DetectCompression(f)
	if err != nil {
		return nil, false, err
	}
	if compression == imagearchive.Uncompressed {
		return f, true, nil
	}
	content, err := compression.NewReader(bufio.NewReaderSize(f, 1<<20), maxZstdWindow)
	if err != nil {
		return nil, false, wrapTruncated(err)
	}
	return struct {
		io.Reader
		io.Closer
	}{new(inputlimit.Expansion).Reader(content, info.Size()), f}, false, nil
}

// wrapTruncated adds errTruncated to an error that was caused by a premature end of file.
func wrapTruncated(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		return fmt.Errorf("%w (%w)", errTruncated, err)
	}
	return err
}

// readImageNames returns the distinct image names in an archive. They are not taken from the output of ctr, because that
// differs between versions. The archive is streamed to its end, which detects truncation without using disk space.
func readImageNames(ctx context.Context, path string) ([]imagearchive.Name, error) {
	r, _, err := openArchive(path)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	// Closing the file ends the reading with a PathError, after which the import is retried.
	stop := context.AfterFunc(ctx, func() { _ = r.Close() })
	defer stop()
	files, err := readIndexFiles(r)
	if err != nil {
		return nil, wrapTruncated(err)
	}
	// Tagging a single word as docker.io/library/WORD:latest could replace an unrelated image on the node.
	images, err := imagearchive.Parse(imagearchive.SkipSingleWords, func(name string) ([]byte, error) { return files[name], nil })
	if err != nil {
		return nil, err
	}
	var names []imagearchive.Name
	seen := map[imagearchive.Name]bool{}
	for _, image := range images {
		for _, name := range image.Names {
			if !seen[name] {
				seen[name] = true
				names = append(names, name)
			}
		}
	}
	return names, nil
}

// readIndexFiles reads a tar stream to its end and returns the files that list its images.
func readIndexFiles(r io.Reader) (map[string][]byte, error) {
	indexLimits := inputlimit.Limits{Bytes: maxIndexSize, NextStep: "split the archive"}
	files := map[string][]byte{}
	entries := tar.NewReader(r)
	for first := true; ; first = false {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if first && errors.Is(err, tar.ErrHeader) {
			return nil, errors.New("this is not a tar archive: save images with `docker save`, `podman save` or `skopeo copy`")
		}
		if err != nil {
			return nil, fmt.Errorf("read the archive: %w", err)
		}
		name := strings.TrimPrefix(header.Name, "./")
		if name != imagearchive.OCIIndex && name != imagearchive.DockerManifest {
			continue
		}
		if files[name], err = indexLimits.ReadAll(entries); err != nil {
			return nil, fmt.Errorf("read %s of the archive: %w", name, err)
		}
	}
	// A decompressor verifies its checksum only at the end of the stream.
	if _, err := io.Copy(io.Discard, r); err != nil {
		return nil, fmt.Errorf("read the archive: %w", err)
	}
	return files, nil
}
