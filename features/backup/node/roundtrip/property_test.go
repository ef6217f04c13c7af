package roundtrip

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_SavedVolumeComesBackIdentical(t *testing.T) {
	n := startNode(t)
	property.Check(t, 4, func(t *rapid.T) {
		fsType := pick(t, "file system", disks.FileSystems...)
		size := filesystem.Smallest(fsType) + pick[int64](t, "extra size", 0, 16*mib, 48*mib)
		a := &application{volume: n.createVolume(t, pick(t, "pool", "ext4", "xfs"), fsType, size), t: t, dirs: []path{nil}}
		defer a.remove(t)
		a.live = chance(t, "live copy", 6)
		a.mount(t)
		if chance(t, "expanded", 4) {
			a.expand(t, pick(t, "new size", size+20*mib, 512*mib))
		}
		a.tolerate(a.write(a.newPath(&a.files), 0, 8*kib))
		a.act("first", slices.Concat(creations, creations, modifications), 40)
		isFull := chance(t, "full", 5)
		if isFull {
			a.tolerate(a.fill(path{"filler"}))
		}
		if !chance(t, "only one backup", 4) {
			if !chance(t, "busy", 4) {
				becomeQuiet(t)
			}
			n.backup(t, a.volume)
			a.act("second", slices.Concat(creations, modifications, modifications), pick(t, "second actions", 0, 3, 20))
			a.tolerate(a.writeMappings(a.seed()))
			a.tolerate(a.overwrite(a.any(a.files), a.seed()))
		}
		switch pick(t, "state", "mounted", "mounted", "unmounted", "crashed", "crashed and mounted") {
		case "unmounted":
			a.unmount(t)
		case "crashed":
			a.crash(t)
		case "crashed and mounted":
			a.crash(t)
			a.mount(t)
		}
		saved := n.backup(t, a.volume)
		isMeasured := !chance(t, "set without a footprint", 5)
		if !isMeasured {
			saved.Footprint = sitebackup.Footprint{}
		}
		// The old size is tried first for a volume that was merely full.
		if attempts := n.wantIdentical(t, a.volume, saved); isMeasured && attempts > 1 && !isFull && !a.ranOutOfSpace {
			t.Fatalf("the restore took %d attempts, want the first size to fit %+v", attempts, saved.Footprint)
		}
		n.wantTestPassed(t, a.volume, saved)
	})
}

// pick chooses evenly, whereas rapid prefers the first values.
func pick[T any](t *rapid.T, label string, values ...T) T {
	return rapid.Custom(func(t *rapid.T) T {
		i := 0
		for range 8 {
			if i *= 2; rapid.Bool().Draw(t, "bit") {
				i++
			}
		}
		return values[i%len(values)]
	}).Draw(t, label)
}

// chance is true in one of n cases.
func chance(t *rapid.T, label string, n int) bool {
	return pick(t, label, append(make([]bool, n-1), true)...)
}

// application makes generated changes to a volume. Its lists can name paths that no longer exist.
type application struct {
	*volume
	t                   *rapid.T
	dirs, files, others []path
	ranOutOfSpace       bool
}

// refusals are the errors with which a file system declines a generated change.
var refusals = []error{
	unix.EEXIST, unix.ENOENT, unix.ENOTDIR, unix.EISDIR, unix.ENOTEMPTY, unix.ELOOP, unix.EPERM, unix.EACCES, unix.EINVAL,
	unix.ENAMETOOLONG, unix.ENOTSUP, unix.E2BIG, unix.ERANGE, unix.EFBIG,
}

func (a *application) tolerate(err error) {
	a.t.Helper()
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EFAULT) {
		a.ranOutOfSpace = true
	} else if !slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
		must(a.t, err)
	}
}

// action is a kind of change.
type action string

var (
	creations = []action{
		"directory", "file", "nested directories", "sparse file", "huge sparse file", "copies", "many files", "symbolic link",
		"special file", "hard link", "mapped file", "preallocated file",
	}
	modifications = []action{
		"overwrite", "overwrite and keep the time", "truncate", "rename", "delete", "attribute", "ACL", "owner and mode", "time", "flag",
	}
)

func (a *application) act(label string, actions []action, most int) {
	for range pick(a.t, label+" count", most/4, most/2, most) {
		if next := pick(a.t, label, actions...); slices.Contains(creations, next) {
			a.tolerate(a.add(next))
		} else {
			a.tolerate(a.modify(next))
		}
	}
}

func (a *application) seed() uint8 { return rapid.Uint8().Draw(a.t, "seed") }

// any prefers the latest path, so that several changes meet in one file.
func (a *application) any(lists ...[]path) path {
	all := slices.Concat(lists...)
	return all[len(all)-1-rapid.IntRange(0, len(all)-1).Draw(a.t, "path")]
}

var oddNames = []string{
	"a", "b", "-rf", "--exclude=*", "*", "**", "?", "[a]", `back\slash`, "!not", "#", "$HOME", " ", "trailing ", "line\nbreak", "\x1b[31m",
	`"quoted"`, "\xff\xfe", "\uFFFD", "é", "e\u0301", "...", "lost+found", ".tripod-empty", "0", "index.jsonl", strings.Repeat("n", 255),
}

func (a *application) name() string {
	if chance(a.t, "random name", 4) {
		bytes := rapid.SliceOfN(rapid.ByteRange(1, 255), 1, 254).Draw(a.t, "name")
		return "r" + strings.ReplaceAll(string(bytes), "/", "_")
	}
	return pick(a.t, "name", oddNames...)
}

func (a *application) newPath(list *[]path) path {
	p := a.any(a.dirs).child(a.name())
	*list = append(*list, p)
	return p
}

func (a *application) add(kind action) error {
	t := a.t
	switch kind {
	case "directory":
		return a.mkdir(a.newPath(&a.dirs))
	case "file":
		return a.write(a.newPath(&a.files), a.seed(), pick(t, "size", 0, 1, 100, 4*kib, 70*kib+1, 3*mib))
	case "nested directories":
		name := strings.Repeat(pick(t, "part", "d", "[*", "\xff\n"), pick(t, "parts", 40, 90, 127))
		length := pick(t, "length", 1000, 3300, 3900, 4000, 7000, 12000) + rapid.IntRange(0, 200).Draw(t, "more")
		deepest, err := a.nest(a.any(a.dirs), name, length)
		a.dirs = append(a.dirs, deepest[:len(deepest)/2], deepest)
		return err
	case "sparse file":
		return a.writeSparse(a.newPath(&a.files), pick(t, "blocks", 1, 10, 100), pick[int64](t, "stride", 8*kib, 300*kib, 700*kib, 1100*kib))
	case "huge sparse file":
		return a.writeSparse(a.newPath(&a.files), pick(t, "blocks", 1, 3), pick[int64](t, "stride", 20*gib, tib))
	case "copies":
		return a.addCopies()
	case "many files":
		if a.Size == 512*mib && a.FSType == "ext4" && chance(t, "more files than a new volume has inodes", 3) {
			return a.writeMany(a.newPath(&a.dirs), 33000, 0)
		}
		return a.writeMany(a.newPath(&a.dirs), pick(t, "count", 10, 100, 1000), pick(t, "size", 0, 10))
	case "symbolic link":
		target := pick(t, "target", "a", "..", "/", "\xff", strings.Repeat("t", 1000), strings.Repeat("t", 4095))
		return a.at(a.newPath(&a.others), func(name string) error { return os.Symlink(target, name) })
	case "special file":
		return a.mknod(a.newPath(&a.others), pick[uint32](t, "type", unix.S_IFIFO, unix.S_IFCHR, unix.S_IFBLK, unix.S_IFSOCK))
	case "hard link":
		return a.link(a.any(a.files, a.others), a.newPath(&a.others))
	case "mapped file":
		return a.mapFile(a.newPath(new([]path))) // Nothing may truncate it.
	default:
		return a.create(a.newPath(&a.files), func(file *os.File) error {
			return unix.Fallocate(int(file.Fd()), pick[uint32](t, "mode", 0, unix.FALLOC_FL_KEEP_SIZE), 0, 2*mib)
		})
	}
}

// addCopies can make files that are larger together than the volume.
func (a *application) addCopies() error {
	original := a.newPath(&a.files)
	if err := a.write(original, a.seed(), pick(a.t, "size", 100*kib, mib, mib, 8*mib)); err != nil {
		return err
	}
	for i := range pick(a.t, "copies", 1, 2, 5, 30) {
		if err := a.copyFile(original, path{"copy of " + string(rune('A'+len(a.files)%26)) + strings.Repeat("+", i)}); err != nil {
			return err
		}
	}
	return nil
}

func (a *application) modify(kind action) error {
	t, file, target := a.t, a.any(a.files), a.any(a.dirs)
	if !chance(t, "of a directory", 3) {
		target = a.any(a.others, a.files)
	}
	switch kind {
	case "overwrite":
		return a.overwrite(file, a.seed())
	case "overwrite and keep the time":
		var stat unix.Stat_t
		if err := a.at(file, func(name string) error { return unix.Lstat(name, &stat) }); err != nil {
			return err
		}
		return errors.Join(a.overwrite(file, a.seed()), a.setTime(file, stat.Mtim))
	case "truncate":
		return a.open(file, os.O_RDWR, func(f *os.File) error { return f.Truncate(pick[int64](t, "size", 0, 5000, 20*mib)) })
	case "rename":
		return a.at(a.any(a.files, a.others), func(from string) error {
			return a.at(a.newPath(&a.files), func(to string) error { return os.Rename(from, to) })
		})
	case "delete":
		return a.at(a.any(a.files, a.others), os.Remove)
	case "attribute":
		name := pick(t, "namespace", "user.", "user.", "trusted.") + pick(t, "attribute", "a", "\xff", "\uFFFD", "a/b", strings.Repeat("\xff", 240))
		if chance(t, "capability", 5) {
			return a.setXattr(target, "security.capability", append([]byte{1, 0, 0, 2, 0, 4}, make([]byte, 14)...))
		}
		return a.setXattr(target, name, content(a.seed(), pick(t, "size", 0, 10, 3000, 20000)))
	case "ACL":
		return a.setXattr(target, pick(t, "kind", "system.posix_acl_access", "system.posix_acl_default"), acl(uint32(a.seed())))
	case "owner and mode":
		return a.at(target, func(name string) error {
			if err := os.Lchown(name, pick(t, "user", 0, 1000, 1<<32-2), pick(t, "group", 0, 65534)); err != nil {
				return err
			}
			if info, err := os.Lstat(name); err != nil || info.Mode().Type() == os.ModeSymlink {
				return err
			}
			return unix.Chmod(name, rapid.Uint32Range(0, 0o7777).Draw(t, "mode"))
		})
	case "time":
		seconds := pick[int64](t, "seconds", 0, -1, -1<<31, 1<<31, 9223372036, 10413792000, 1<<40, -1<<40)
		return a.setTime(target, unix.Timespec{Sec: seconds, Nsec: pick[int64](t, "nanoseconds", 0, 1, 999999999)})
	default:
		return a.addFlag(target, pick[uint32](t, "flag", flagNoDump, flagNoDump, flagAppend, flagImmutable))
	}
}
