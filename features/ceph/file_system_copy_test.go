//go:build system

package ceph_test

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_CopyOfASharedVolumeEqualsItsSnapshot(t *testing.T) {
	c := cephtest.Start(t)
	ctx, fs, cases := t.Context(), c.FileSystem, 0
	// use mounts a volume as a node does, and calls f with its root directory.
	use := func(volume string, f func(root string)) {
		a := attachment(volume, "a")
		access, err := fs.Grant(ctx, a)
		must(t, err)
		client, _ := mountDirectory(t, access)
		defer client.close()
		f(client.dir)
	}
	property.Check(t, 4, func(rt *rapid.T) {
		cases++
		snapshot, target := ceph.Snapshot{Volume: "source-" + strconv.Itoa(cases), Name: "s"}, "copy-"+strconv.Itoa(cases)
		must(t, fs.Create(ctx, snapshot.Volume, 1<<30, nil))
		var want, got map[string]string
		use(snapshot.Volume, func(root string) { generateTree(rt, root) })
		use(snapshot.Volume, func(root string) {
			want = describeTree(rt, root)
			must(t, fs.CreateSnapshot(ctx, snapshot))
			if rapid.Bool().Draw(rt, "empty the source") {
				entries, err := os.ReadDir(root)
				check(rt, err)
				for _, entry := range entries {
					check(rt, os.RemoveAll(root+"/"+entry.Name()))
				}
			}
		})
		check(rt, fs.Create(ctx, target, 1<<30, &snapshot))
		use(target, func(root string) { got = describeTree(rt, root) })
		for _, path := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
			if got[path] != want[path] {
				rt.Fatalf("%q:\ngot  %s\nwant %s", path, got[path], want[path])
			}
		}
		source, err := fs.Locate(ctx, snapshot.Volume)
		check(rt, err)
		if copied, err := fs.Locate(ctx, target); err != nil || copied.Namespace == source.Namespace {
			rt.Fatalf("got the location %+v and error %v, want another RADOS namespace than the source's", copied, err)
		}
	})
}

func check(t *rapid.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// entry names a file by its open directory, because its path may be longer than the kernel accepts.
type entry struct {
	dir  int
	name string
}

func (e entry) path() string { return fmt.Sprintf("/proc/self/fd/%d/%s", e.dir, e.name) }

var fileNames = rapid.OneOf(
	rapid.StringMatching(`[a-z]{1,8}`),
	rapid.SampledFrom([]string{"-rf", " ", "a\nb", "\xff\xfe", "ü", ".meta", "_x_1", strings.Repeat("n", 250)}),
)

func generateTree(t *rapid.T, root string) {
	var dirs []int
	defer func() {
		for _, dir := range dirs {
			check(t, unix.Close(dir))
		}
	}()
	enter := func(path string) int {
		dir, err := unix.Open(path, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		check(t, err)
		dirs = append(dirs, dir)
		return dir
	}
	all := []entry{{dir: enter(root), name: "."}}
	var linkable []entry
	for i := range rapid.IntRange(10, 40).Draw(t, "files") {
		e := entry{dir: rapid.SampledFrom(dirs).Draw(t, "directory"), name: fileNames.Draw(t, "name") + strconv.Itoa(i)}
		kinds := []string{"file", "directory", "link", "fifo", "symlink", "socket", "device", "deep directory"}
		switch kind := rapid.SampledFrom(kinds).Draw(t, "kind"); {
		case kind == "link" && len(linkable) > 0:
			other := rapid.SampledFrom(linkable).Draw(t, "target")
			check(t, unix.Linkat(other.dir, other.name, e.dir, e.name, 0))
			continue
		case kind == "directory", kind == "deep directory":
			check(t, unix.Mkdir(e.path(), 0o755))
			dir := enter(e.path())
			for depth := 0; kind == "deep directory" && depth < 17; depth++ {
				child := entry{dir: dir, name: strings.Repeat("d", 255)}
				check(t, unix.Mkdir(child.path(), 0o755))
				dir = enter(child.path())
			}
			all = append(all, e)
			continue
		case kind == "symlink":
			check(t, unix.Symlink(rapid.SampledFrom([]string{"..", "/etc", "missing\xff", strings.Repeat("x/", 2000)}).Draw(t, "text"), e.path()))
		case kind == "fifo":
			check(t, unix.Mknod(e.path(), unix.S_IFIFO, 0))
		case kind == "socket":
			check(t, unix.Mknod(e.path(), unix.S_IFSOCK, 0))
		case kind == "device":
			check(t, unix.Mknod(e.path(), unix.S_IFCHR, int(unix.Mkdev(1, 3))))
		default:
			generateFile(t, e.path())
		}
		all, linkable = append(all, e), append(linkable, e)
	}
	for _, e := range all {
		generateAttributes(t, e.path())
	}
}

// generateFile leaves holes, also of whole objects and at the end.
func generateFile(t *rapid.T, path string) {
	offsets := rapid.SampledFrom([]int64{0, 1, 4096, 4*mib - 1, 4 * mib, 9 * mib})
	file, err := os.Create(path)
	check(t, err)
	check(t, file.Truncate(offsets.Draw(t, "size")))
	for _, offset := range rapid.SliceOfN(offsets, 0, 3).Draw(t, "offsets") {
		_, err := file.WriteAt(rapid.SliceOfN(rapid.Byte(), 1, 16).Draw(t, "data"), offset)
		check(t, err)
	}
	check(t, file.Close())
}

func generateAttributes(t *rapid.T, path string) {
	var st unix.Stat_t
	check(t, unix.Lstat(path, &st))
	kind, ids := st.Mode&unix.S_IFMT, rapid.SampledFrom([]int{0, 1000, 1 << 31})
	check(t, unix.Lchown(path, ids.Draw(t, "user"), ids.Draw(t, "group")))
	names := []string{"trusted.overlay.opaque"}
	if kind != unix.S_IFLNK {
		check(t, unix.Chmod(path, rapid.Uint32Range(0, 0o7777).Draw(t, "mode")))
		names = append(names, "system.posix_acl_access")
	}
	switch kind {
	case unix.S_IFREG:
		names = append(names, "user.a", "user.\xff", "security.capability")
	case unix.S_IFDIR:
		names = append(names, "user.a", "system.posix_acl_default")
	}
	for _, name := range rapid.SliceOfN(rapid.SampledFrom(names), 0, 3).Draw(t, "attributes") {
		check(t, unix.Lsetxattr(path, name, generateValue(t, name), 0))
	}
	at := unix.NsecToTimespec(rapid.Int64Range(1, 4e18).Draw(t, "time"))
	check(t, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW))
}

func generateValue(t *rapid.T, name string) []byte {
	var words []uint32
	switch {
	case name == "security.capability":
		words = []uint32{0x02000001, 1 << unix.CAP_NET_RAW, 0, 0, 0}
	case strings.HasPrefix(name, "system."):
		// The version is followed by a tag with permissions, and an ID, for the owner, a user, the group, the mask and others.
		const noID = 1<<32 - 1
		words = []uint32{2, 0x01 | 7<<16, noID, 0x02 | rapid.Uint32Range(0, 7).Draw(t, "permissions")<<16, 1001,
			0x04 | 5<<16, noID, 0x10 | 7<<16, noID, 0x20, noID}
	default:
		return rapid.SliceOfN(rapid.Byte(), 0, 600).Draw(t, "value")
	}
	value, err := binary.Append(nil, binary.LittleEndian, words)
	check(t, err)
	return value
}

// describeTree returns all that a copy must keep of each file, by its path.
func describeTree(t *rapid.T, root string) map[string]string {
	files, firstNames := map[string]string{}, map[uint64]string{}
	var visit func(name, path string)
	visit = func(name, path string) {
		var st unix.Stat_t
		check(t, unix.Lstat(path, &st))
		if firstNames[st.Ino] == "" {
			firstNames[st.Ino] = name
		}
		files[name] = fmt.Sprintf("mode %o, owner %d:%d, device %d, time %v, attributes %q, contents %q, first name %q",
			st.Mode, st.Uid, st.Gid, st.Rdev, st.Mtim, readAttributes(t, path), readContents(t, path, st.Mode), firstNames[st.Ino])
		if st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return
		}
		dir, err := os.Open(path)
		check(t, err)
		defer dir.Close()
		children, err := dir.Readdirnames(0)
		check(t, err)
		for _, child := range slices.Sorted(slices.Values(children)) {
			visit(name+"/"+child, entry{dir: int(dir.Fd()), name: child}.path())
		}
	}
	visit(".", root)
	return files
}

func readAttributes(t *rapid.T, path string) map[string]string {
	attributes, buffer := map[string]string{}, make([]byte, 64<<10)
	length, err := unix.Llistxattr(path, buffer)
	check(t, err)
	for _, name := range strings.FieldsFunc(string(buffer[:length]), func(r rune) bool { return r == 0 }) {
		length, err := unix.Lgetxattr(path, name, buffer)
		check(t, err)
		attributes[name] = string(buffer[:length])
	}
	return attributes
}

func readContents(t *rapid.T, path string, mode uint32) string {
	switch mode & unix.S_IFMT {
	case unix.S_IFLNK:
		text, err := os.Readlink(path)
		check(t, err)
		return text
	case unix.S_IFREG:
		file, err := os.Open(path)
		check(t, err)
		defer file.Close()
		hash := sha256.New()
		size, err := io.Copy(hash, file)
		check(t, err)
		return fmt.Sprintf("%d bytes, %x", size, hash.Sum(nil))
	}
	return ""
}
