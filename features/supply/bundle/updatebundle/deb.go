package updatebundle

import (
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/imagearchive"
)

// A Debian package is an ar archive: see deb(5). A member's header has its name at offset 0 and its decimal size in
// bytes 48 to 57.
const (
	arMagic      = "!<arch>\n"
	arHeaderSize = 60
)

// dataMember returns the data archive of a Debian package and its offset. ok is false if deb is not a package.
func dataMember(deb archive.File) (data archive.File, offset int64, ok bool) {
	header := make([]byte, arHeaderSize)
	if _, err := deb.ReadAt(header, 0); err != nil || string(header[:len(arMagic)]) != arMagic {
		return data, 0, false
	}
	for offset = int64(len(arMagic)); ; {
		if _, err := deb.ReadAt(header, offset); err != nil {
			return data, 0, false
		}
		offset += arHeaderSize
		size, err := strconv.ParseInt(strings.TrimSpace(string(header[48:58])), 10, 64)
		if err != nil || size < 0 || size > deb.Size-offset {
			return data, 0, false
		}
		if strings.HasPrefix(string(header), "data.tar") {
			return section(deb, offset, size), offset, true
		}
		offset += size + size%2
	}
}

// PackageFiles returns the files that a Debian package installs. They are valid until o is closed.
func PackageFiles(o *archive.Opened, deb archive.File) (archive.Tree, error) {
	data, _, ok := dataMember(deb)
	if !ok {
		return nil, errors.New("the file is not a Debian package")
	}
	if compression, _ := imagearchive.DetectCompression(data); compression == imagearchive.XZ { // Tar reports a read error
		return nil, ErrXZ
	}
	return o.Tar(data)
}

// ErrXZ reports a package that was rebuilt with xz compression. The package is valid, but cannot be inspected.
var ErrXZ = errors.New("the package is compressed with xz")

// IsCompressedPackage reports whether deb is a Debian package from which Reduce cannot cut any layers.
func IsCompressedPackage(deb archive.File) bool {
	data, _, ok := dataMember(deb)
	return ok && !isPlainTar(data)
}

func section(f archive.File, offset, size int64) archive.File {
	return archive.File{ReaderAt: io.NewSectionReader(f, offset, size), Size: size}
}
