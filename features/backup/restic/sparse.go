package restic

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// restic reads holes like data, which takes hours for a file of some TiB. The data of such files is therefore packed into
// a temporary file: for each of them, a sequence of extents and their bytes, which ends with an extent of length 0.
const (
	// A file is worth packing if its holes have at least minHoleBytes, and are minHoleRatio times as large as its data.
	minHoleBytes, minHoleRatio = 16 << 20, 32
	// Nothing is packed unless that spares restic minSkippedBytes, because restic alone cannot unpack the files.
	minSkippedBytes = 16 << 30
	// maxSparseFiles bounds the memory of a scan.
	maxSparseFiles = 10000
	// restic restores a hole only from the start of a chunk of zeros, so up to this much of each hole becomes data.
	filledHoleBytes = 1 << 20
)

// extent is a range of a file. Its big-endian encoding is a stored format.
type extent struct{ Offset, Length int64 }

// sparseFile describes a regular file with holes.
type sparseFile struct {
	paths           []string
	size, dataBytes int64
	// restoredBytes is the space that the file takes if restic restores it.
	restoredBytes int64
}

func (f *sparseFile) holeBytes() int64 { return f.size - f.dataBytes }

func (f *sparseFile) isWorthPacking() bool {
	return f.holeBytes() >= minHoleBytes && f.holeBytes()/minHoleRatio >= f.dataBytes
}

// forEachExtent calls visit with the ranges of data within the first size bytes of a file.
func forEachExtent(file *os.File, size int64, visit func(extent) error) error {
	for end := int64(0); end < size; {
		start, err := unix.Seek(int(file.Fd()), end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || start >= size {
			return nil
		}
		if err != nil {
			return err
		}
		if end, err = unix.Seek(int(file.Fd()), start, unix.SEEK_HOLE); errors.Is(err, unix.ENXIO) { // A live file has shrunk.
			return nil
		}
		if err != nil {
			return err
		}
		if end = min(end, size); end == start {
			continue
		}
		if err := visit(extent{Offset: start, Length: end - start}); err != nil {
			return err
		}
	}
	return nil
}

func measureSparseFile(dir *os.File, name string, size int64) (sparseFile, error) {
	file, err := openBelow(dir, name, unix.O_RDONLY)
	if err != nil {
		return sparseFile{}, err
	}
	defer file.Close()
	f, end := sparseFile{size: size}, int64(0)
	err = forEachExtent(file, size, func(e extent) error {
		f.dataBytes += e.Length
		f.restoredBytes += min(e.Offset-end, filledHoleBytes) + e.Length
		end = e.Offset + e.Length
		return nil
	})
	f.restoredBytes += min(size-end, filledHoleBytes)
	return f, err
}

// chooseFilesToPack returns the files with the largest holes that have at most maxPaths names and maxBytes of data.
func chooseFilesToPack(candidates map[fileID]*sparseFile, maxPaths int, maxBytes int64) (chosen []*sparseFile) {
	byHoles := slices.SortedFunc(maps.Values(candidates), func(a, b *sparseFile) int {
		return cmp.Or(cmp.Compare(b.holeBytes(), a.holeBytes()), cmp.Compare(a.paths[0], b.paths[0]))
	})
	var skipped int64
	for _, f := range byHoles {
		if len(f.paths) <= maxPaths && f.dataBytes <= maxBytes {
			chosen = append(chosen, f)
			maxPaths, maxBytes = maxPaths-len(f.paths), maxBytes-f.dataBytes
			skipped += min(f.holeBytes(), minSkippedBytes)
		}
	}
	if skipped < minSkippedBytes {
		return nil
	}
	return chosen
}

func packExtents(ctx context.Context, w io.Writer, file *os.File, size int64) error {
	buffer := make([]byte, 1<<20)
	err := forEachExtent(file, size, func(e extent) error {
		for end := e.Offset + e.Length; e.Offset < end; e.Offset += e.Length {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			n, err := file.ReadAt(buffer[:min(int64(len(buffer)), end-e.Offset)], e.Offset)
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if e.Length = int64(n); n == 0 { // A live file has shrunk.
				return nil
			}
			if err := binary.Write(w, binary.BigEndian, e); err != nil {
				return err
			}
			if _, err := w.Write(buffer[:n]); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return binary.Write(w, binary.BigEndian, extent{})
}

// readExtents reads the extents of one file. It skips the data that visit leaves.
func readExtents(r io.Reader, visit func(e extent, data io.Reader) error) error {
	for {
		var e extent
		if err := binary.Read(r, binary.BigEndian, &e); err != nil {
			return fmt.Errorf("read the packed data: %w", err)
		}
		if e.Length == 0 {
			return nil
		}
		data := io.LimitReader(r, e.Length)
		if err := visit(e, data); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, data); err != nil {
			return err
		}
	}
}

func unpackExtents(r io.Reader, file *os.File, size int64) error {
	if err := file.Truncate(size); err != nil {
		return err
	}
	return readExtents(r, func(e extent, data io.Reader) error {
		_, err := io.CopyN(io.NewOffsetWriter(file, e.Offset), data, e.Length)
		return err
	})
}

// expandExtents is like unpackExtents, but writes the holes as zeros.
func expandExtents(r io.Reader, w io.Writer, size int64) error {
	zeros, end := make([]byte, 1<<20), int64(0)
	fillUpTo := func(offset int64) error {
		for end < offset {
			n, err := w.Write(zeros[:min(int64(len(zeros)), offset-end)])
			if err != nil {
				return err
			}
			end += int64(n)
		}
		return nil
	}
	err := readExtents(r, func(e extent, data io.Reader) error {
		if err := fillUpTo(e.Offset); err != nil {
			return err
		}
		end += e.Length
		_, err := io.CopyN(w, data, e.Length)
		return err
	})
	if err != nil {
		return err
	}
	return fillUpTo(size)
}
