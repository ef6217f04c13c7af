package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"strings"
)

const (
	maxEntries        = 2 * maxFiles // includes directories, hidden files and repeated names
	maxNameBytes      = 4096         // PATH_MAX on Linux
	maxTotalNameBytes = 32 << 20
	maxLinkDepth      = 8
)

var errUnsupportedTar = errors.New("the tar archive is not supported")

// entryLimits bounds the memory for the file list of one tar archive.
type entryLimits struct{ entries, nameBytes int }

// check counts an entry, and returns an error if the archive must be refused because of it.
func (l *entryLimits) check(h *tar.Header) error {
	l.entries++
	l.nameBytes += len(h.Name) + len(h.Linkname)
	switch {
	case l.entries > maxEntries:
		return fmt.Errorf("%w: it has more than %d entries: split it", errUnsupportedTar, maxEntries)
	case max(len(h.Name), len(h.Linkname)) > maxNameBytes:
		return fmt.Errorf("%w: the name or link target of %.80q is longer than %d bytes: shorten it", errUnsupportedTar, h.Name, maxNameBytes)
	case l.nameBytes > maxTotalNameBytes:
		return fmt.Errorf("%w: its file names total more than %d MiB: split it", errUnsupportedTar, maxTotalNameBytes>>20)
	}
	// A sparse file in PAX format has the type of a regular file, but its content is not a section of the archive.
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return fmt.Errorf("%w: %.80q is a sparse file: create the archive with GNU tar and without --sparse", errUnsupportedTar, h.Name)
		}
	}
	return nil
}
