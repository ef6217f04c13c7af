package apt

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// File is a file listed in a Packages index or Release file.
type File struct {
	Path   string
	Size   int64
	SHA256 string // in hex
}

// Entry returns a package's paragraph for the Packages index, followed by an empty line.
func Entry(control Paragraph, f File) string {
	return fmt.Sprintf("%sFilename: %s\nSize: %d\nSHA256: %s\n\n", control.WithoutIndexFields(), f.Path, f.Size, f.SHA256)
}

// Release returns the unsigned Release file of a flat repository. files are the Packages index and any other files that
// the signature should cover.
func Release(origin string, date time.Time, files ...File) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "Origin: %[1]s\nLabel: %[1]s\nDate: %s\nSHA256:\n", origin, date.UTC().Format(time.RFC1123))
	for _, f := range files {
		fmt.Fprintf(&b, " %s %d %s\n", f.SHA256, f.Size, f.Path)
	}
	return b.Bytes()
}

// Files returns the files listed in the SHA256 field of a Release file.
func Files(release Paragraph) (out []File) {
	for line := range strings.Lines(release.Get("SHA256")) {
		if f := strings.SplitN(strings.Join(strings.Fields(line), " "), " ", 3); len(f) == 3 {
			size, _ := strconv.ParseInt(f[1], 10, 64) // an invalid size is harmless, because files are verified by hash
			out = append(out, File{Path: f[2], Size: size, SHA256: f[0]})
		}
	}
	return out
}
