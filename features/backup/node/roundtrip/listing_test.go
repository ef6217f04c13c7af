package roundtrip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"
)

// The flags of chattr(1) that a restore keeps.
const flagImmutable, flagAppend, flagNoDump = 0x10, 0x20, 0x40

// listing describes each path of a tree, with all that a restore must keep. It shares no code with the backup.
type listing map[string]string

func procPath(dir *os.File, name string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name)
}

func listTree(t rapid.TB, root *os.File) listing {
	l, firstNames := listing{}, map[uint64]string{}
	var visit func(dir *os.File, name, path string)
	visit = func(dir *os.File, name, path string) {
		var stat unix.Stat_t
		must(t, unix.Lstat(procPath(dir, name), &stat))
		kind := stat.Mode & unix.S_IFMT
		if kind == unix.S_IFSOCK { // Its listener is gone after a restore.
			return
		}
		if first, ok := firstNames[stat.Ino]; ok {
			l[path] = fmt.Sprintf("a link to %q", abbreviate(first))
			return
		}
		firstNames[stat.Ino] = path
		l[path] = fmt.Sprintf("mode %o, owner %d:%d, device %d, time %v, attributes %s",
			stat.Mode, stat.Uid, stat.Gid, stat.Rdev, stat.Mtim, describeXattrs(t, procPath(dir, name)))
		if kind == unix.S_IFLNK {
			target, err := os.Readlink(procPath(dir, name))
			must(t, err)
			l[path] += fmt.Sprintf(", target %q", target)
		}
		if kind != unix.S_IFREG && kind != unix.S_IFDIR {
			return
		}
		file, err := os.Open(procPath(dir, name))
		must(t, err)
		defer file.Close()
		flags, err := unix.IoctlGetUint32(int(file.Fd()), unix.FS_IOC_GETFLAGS)
		must(t, err)
		l[path] += fmt.Sprintf(", flags %x", flags&(flagImmutable|flagAppend|flagNoDump))
		if kind == unix.S_IFREG {
			l[path] += fmt.Sprintf(", size %d, content %x", stat.Size, checksum(t, file))
			return
		}
		names, err := file.Readdirnames(-1)
		must(t, err)
		for _, child := range slices.Sorted(slices.Values(names)) {
			visit(file, child, path+"/"+child)
		}
	}
	visit(root, ".", "")
	return l
}

var castagnoli, readBuffer = crc32.MakeTable(crc32.Castagnoli), make([]byte, mib)

func describeXattrs(t rapid.TB, path string) string {
	n, err := unix.Llistxattr(path, readBuffer[:64*kib])
	must(t, err)
	var all []string
	for name := range strings.FieldsFuncSeq(string(readBuffer[:n]), func(r rune) bool { return r == 0 }) {
		n, err := unix.Lgetxattr(path, name, readBuffer[:64*kib])
		must(t, err)
		all = append(all, fmt.Sprintf("%q=%x", name, crc32.Checksum(readBuffer[:n], castagnoli)))
	}
	slices.Sort(all)
	return fmt.Sprint(all)
}

// checksum covers the offsets and bytes of the blocks that are not all zeros, so it does not depend on where the holes are.
func checksum(t rapid.TB, file *os.File) (sum uint32) {
	var zeros [4 * kib]byte
	for offset := int64(0); ; offset += mib {
		data, err := file.Seek(offset, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return sum
		}
		must(t, err)
		offset = data - data%int64(len(zeros))
		n, err := file.ReadAt(readBuffer, offset)
		if !errors.Is(err, io.EOF) {
			must(t, err)
		}
		for start := 0; start < n; start += len(zeros) {
			if block := readBuffer[start:min(start+len(zeros), n)]; !bytes.HasPrefix(zeros[:], block) {
				sum = crc32.Update(sum, castagnoli, binary.BigEndian.AppendUint64(nil, uint64(offset)+uint64(start)))
				sum = crc32.Update(sum, castagnoli, block)
			}
		}
	}
}

// compareTrees describes the first differences, or returns "".
func compareTrees(got, want listing) string {
	all := maps.Clone(got)
	maps.Copy(all, want)
	var lines []string
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if got[path] != want[path] && len(lines) < 5 {
			lines = append(lines, fmt.Sprintf("%q:\n   got %s\n  want %s", abbreviate(path), got[path], want[path]))
		}
	}
	return strings.Join(lines, "\n")
}

func abbreviate(path string) string {
	if len(path) <= 100 {
		return path
	}
	return fmt.Sprintf("%s...(%d bytes, %x)...%s", path[:30], len(path), crc32.Checksum([]byte(path), castagnoli), path[len(path)-30:])
}
