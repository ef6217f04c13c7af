package pack

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// File is the content and mode of a file to write.
type File struct {
	archive.File
	Mode fs.FileMode
}

// Date returns the timestamp for all output files: SOURCE_DATE_EPOCH if it is set, and otherwise a fixed date.
func Date() (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		return apt.Epoch, nil
	}
	seconds, err := strconv.ParseUint(text, 10, 33) // a tar header holds 33 bits
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH is %q, which is not a number of seconds since 1970", text)
	}
	return time.Unix(int64(seconds), 0).UTC(), nil
}

// Tar writes files and their parent directories under the directory top, owned by root and sorted by name.
func Tar(w io.Writer, top string, files map[string]File, date time.Time) error {
	all := map[string]File{top + "/": {}}
	for name, f := range files {
		all[top+"/"+name] = f
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			all[top+"/"+dir+"/"] = File{}
		}
	}
	t := tar.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f := all[name]
		// Use the GNU format, because dpkg cannot read long names in the POSIX format.
		h := &tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: int64(f.Mode), Size: f.Size, ModTime: date, Uname: "root", Gname: "root", Format: tar.FormatGNU}
		if f.ReaderAt == nil {
			h.Typeflag, h.Mode = tar.TypeDir, 0o755
		}
		err := t.WriteHeader(h)
		if err == nil && f.Size > 0 {
			_, err = io.Copy(t, f.Reader())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return t.Close()
}

// Stream returns a reader for the output and the error of write. The caller must close it.
func Stream(write func(io.Writer) error) io.ReadCloser {
	r, w := io.Pipe()
	go func() { _ = w.CloseWithError(write(w)) }()
	return r
}

// Write atomically creates file from the output of write.
func Write(file string, mode fs.FileMode, write func(io.Writer) error) error {
	r := Stream(write)
	defer r.Close()
	return atomicfile.Write(file, r, mode)
}
