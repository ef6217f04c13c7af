package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

// Disks have one of these sector sizes.
const smallSector, largeSector = 512, 4096

// gptSignature begins the second sector of a disk with a GUID partition table.
const gptSignature = "EFI PART"

// bootSignature ends the first 512 bytes of a disk with an MBR.
const bootSignature = "\x55\xaa"

// partitionSignatures identify what a partition can hold, by their offsets from its start.
var partitionSignatures = []struct {
	offset int
	magic  string
}{
	{offset: 0, magic: "XFSB"},
	{offset: 0, magic: "LUKS\xba\xbe"},
	{offset: 510, magic: bootSignature}, // FAT, NTFS or an extended partition
	{offset: 512, magic: "LABELONE"},    // LVM
	{offset: 1080, magic: "\x53\xef"},   // ext2, ext3 or ext4
	{offset: 4086, magic: "SWAPSPACE2"},
	{offset: 4096, magic: "\xfc\x4e\x2b\xa9"}, // Linux software RAID
	{offset: 65600, magic: "_BHRfS_M"},        // btrfs
}

// probeBytes covers all signatures.
const probeBytes = 68 << 10

var errSectorSizeUnknown = errors.New("the set does not record the sector size, and the volume fits both 512 and 4096 bytes: " +
	"restore this PVC again with --pvc, and pass the size that its old pool had as --sector-size")

// DetectSectorBytes returns the sector size that the partition table of a saved raw block volume implies, or 0 if it has
// none. It fails if the size matters, but cannot be known. It is for a snapshot whose set does not record the size.
func DetectSectorBytes(ctx context.Context, repository restic.Repository, data sitebackup.Data) (int, error) {
	repository.Progress = nil
	return detectSectorBytes(data.Bytes, func(w io.Writer) error { return repository.Dump(ctx, data.Snapshot, sitebackup.BlockVolumePath, w) })
}

func detectSectorBytes(volumeBytes int64, dump func(io.Writer) error) (int, error) {
	probes, err := probe(dump, 0)
	if err != nil {
		return 0, err
	}
	for size := smallSector; size <= largeSector; size *= 2 {
		if hasAt(probes[0], size, gptSignature) {
			return size, nil
		}
	}
	starts, end := parseMBR(probes[0])
	if len(starts) == 0 || end*smallSector > volumeBytes {
		return 0, nil
	}
	if end*largeSector > volumeBytes {
		return smallSector, nil
	}
	var offsets []int64
	for _, start := range starts {
		offsets = append(offsets, start*smallSector, start*largeSector)
	}
	if probes, err = probe(dump, offsets...); err != nil {
		return 0, err
	}
	// The wrong size can place one partition at the start of another, so a single match proves nothing.
	matches := func(sectorBytes int64) (count int) {
		for _, start := range starts {
			if hasPartitionSignature(probes[start*sectorBytes]) {
				count++
			}
		}
		return count
	}
	switch small, large := matches(smallSector), matches(largeSector); {
	case small > large:
		return smallSector, nil
	case large > small:
		return largeSector, nil
	}
	return 0, errSectorSizeUnknown
}

func hasAt(data []byte, offset int, magic string) bool {
	return offset < len(data) && bytes.HasPrefix(data[offset:], []byte(magic))
}

func hasPartitionSignature(start []byte) bool {
	for _, s := range partitionSignatures {
		if hasAt(start, s.offset, s.magic) {
			return true
		}
	}
	return false
}

// parseMBR returns the first sector of each primary partition, and the sector after the last one. It returns no partitions
// for other data.
func parseMBR(sector []byte) (starts []int64, end int64) {
	const tableOffset, entryBytes, tableEnd, bootable = 446, 16, 510, 0x80
	if !hasAt(sector, tableEnd, bootSignature) {
		return nil, 0
	}
	for entry := range slices.Chunk(sector[tableOffset:tableEnd], entryBytes) {
		if entry[0]&^bootable != 0 {
			return nil, 0
		}
		start, count := int64(binary.LittleEndian.Uint32(entry[8:])), int64(binary.LittleEndian.Uint32(entry[12:]))
		if start > 0 && count > 0 {
			starts, end = append(starts, start), max(end, start+count)
		}
	}
	return starts, end
}

// probe returns up to probeBytes at each offset of a stream, and reads no further.
func probe(dump func(io.Writer) error, offsets ...int64) (map[int64][]byte, error) {
	w := &probeWriter{probes: map[int64][]byte{}, end: slices.Max(offsets) + probeBytes}
	for _, offset := range offsets {
		w.probes[offset] = nil
	}
	if err := dump(w); err != nil && !errors.Is(err, errProbesComplete) {
		return nil, err
	}
	return w.probes, nil
}

var errProbesComplete = errors.New("all probes are complete")

// probeWriter keeps the bytes at some offsets, and fails when it has them all.
type probeWriter struct {
	probes        map[int64][]byte
	position, end int64
}

func (w *probeWriter) Write(p []byte) (int, error) {
	next := w.position + int64(len(p))
	for offset, data := range w.probes {
		if from, to := max(offset, w.position), min(offset+probeBytes, next); from < to {
			w.probes[offset] = append(data, p[from-w.position:to-w.position]...)
		}
	}
	w.position = next
	if next >= w.end {
		return len(p), errProbesComplete
	}
	return len(p), nil
}
