package roundtrip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// path is the names that lead from a volume's root to a file. It can be longer than a system call accepts.
type path []string

func (p path) child(name string) path { return append(slices.Clip(p), name) }

func (p path) String() string { return fmt.Sprintf("%q", abbreviate(strings.Join(p, "/"))) }

// at calls use with a short name of a path. The empty path is the root.
func (v *volume) at(p path, use func(name string) error) error {
	dir, err := os.Open(v.mountPoint)
	if err != nil {
		return err
	}
	defer func() { dir.Close() }()
	if len(p) == 0 {
		return use(procPath(dir, "."))
	}
	for _, name := range p[:len(p)-1] {
		next, err := os.OpenFile(procPath(dir, name), os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
		if err != nil {
			return err
		}
		dir.Close()
		dir = next
	}
	return use(procPath(dir, p[len(p)-1]))
}

// open calls use with a regular file or a directory. It refuses any other file before opening it.
func (v *volume) open(p path, flags int, use func(*os.File) error) error {
	return v.at(p, func(name string) error {
		if info, err := os.Lstat(name); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
			return unix.EEXIST
		}
		file, err := os.OpenFile(name, flags|unix.O_NOFOLLOW, 0o644)
		if err != nil {
			return err
		}
		return errors.Join(use(file), file.Close())
	})
}

func (v *volume) create(p path, use func(*os.File) error) error {
	return v.open(p, os.O_RDWR|os.O_CREATE|os.O_EXCL, use)
}

func (v *volume) mkdir(p path) error {
	return v.at(p, func(name string) error { return os.Mkdir(name, 0o755) })
}

// content returns bytes that depend on the seed. They repeat, which keeps the repository small.
func content(seed uint8, size int) []byte {
	block := make([]byte, 4*kib+1)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(block) // It cannot fail.
	return slices.Repeat(block, size/len(block)+1)[:size]
}

func (v *volume) write(p path, seed uint8, size int) error {
	return v.create(p, func(file *os.File) error {
		_, err := file.Write(content(seed, size))
		return err
	})
}

// writeSparse creates a file with blocks of data that are stride bytes apart.
func (v *volume) writeSparse(p path, blocks int, stride int64) error {
	return v.create(p, func(file *os.File) error {
		for i := range blocks {
			if _, err := file.WriteAt(content(uint8(i), 4*kib), int64(i)*stride); err != nil {
				return err
			}
		}
		return file.Truncate(int64(blocks) * stride)
	})
}

// copyFile shares the blocks where the file system can, like cp(1). Otherwise it copies the first 8 MiB.
func (v *volume) copyFile(from, to path) error {
	return v.open(from, os.O_RDONLY, func(source *os.File) error {
		return v.create(to, func(target *os.File) error {
			if err := unix.IoctlFileClone(int(target.Fd()), int(source.Fd())); !errors.Is(err, unix.ENOTSUP) {
				return err
			}
			_, err := io.Copy(target, io.LimitReader(source, 8*mib))
			return err
		})
	})
}

// writeMany creates a directory with count files.
func (v *volume) writeMany(p path, count, size int) error {
	if err := v.mkdir(p); err != nil {
		return err
	}
	return v.open(p, os.O_RDONLY, func(dir *os.File) error {
		data := content(1, size)
		for i := range count {
			if err := os.WriteFile(procPath(dir, fmt.Sprint(i)), data, 0o600); err != nil {
				return err
			}
		}
		return nil
	})
}

// nest creates directories below p until the path of the last has the given length.
func (v *volume) nest(p path, name string, length int) (deepest path, err error) {
	for left := length - len(strings.Join(p, "/")); left > 1; left -= len(name) + 1 {
		next := p.child(name[:min(len(name), left-1)])
		if err := v.mkdir(next); err != nil {
			return p, err
		}
		p = next
	}
	return p, nil
}

// fill writes a file until the volume is full.
func (v *volume) fill(p path) error {
	return v.create(p, func(file *os.File) error {
		for _, data := range [][]byte{content(2, mib), content(2, 4*kib)} {
			for {
				_, err := file.Write(data)
				if errors.Is(err, unix.ENOSPC) {
					break
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// overwrite changes the start of a file as a database does: it makes the data durable, but not the times.
func (v *volume) overwrite(p path, seed uint8) error {
	return v.open(p, os.O_RDWR, func(file *os.File) error {
		info, err := file.Stat()
		if err != nil {
			return err
		}
		if _, err := file.WriteAt(content(seed, int(min(info.Size(), 4*kib))), 0); err != nil {
			return err
		}
		return unix.Fdatasync(int(file.Fd()))
	})
}

// mapFile creates a file, and keeps it mapped until the volume is unmounted.
func (v *volume) mapFile(p path) error {
	return v.create(p, func(file *os.File) error {
		if _, err := file.Write(content(3, 4*kib)); err != nil {
			return err
		}
		mapping, err := unix.Mmap(int(file.Fd()), 0, 4*kib, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		v.mappings = append(v.mappings, mapping)
		return v.writeMappings(0)
	})
}

// writeMappings changes all mapped files. The kernel does the copying, so that a full volume gives an error instead of SIGBUS.
func (v *volume) writeMappings(seed uint8) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	defer w.Close()
	for _, mapping := range v.mappings {
		if _, err := w.Write(content(seed, 100)); err != nil {
			return err
		}
		if _, err := r.Read(mapping[:100]); err != nil {
			return err
		}
	}
	return nil
}

func (v *volume) link(from, to path) error {
	return v.at(from, func(from string) error { return v.at(to, func(to string) error { return os.Link(from, to) }) })
}

func (v *volume) mknod(p path, kind uint32) error {
	return v.at(p, func(name string) error { return unix.Mknod(name, kind|0o640, int(unix.Mkdev(1, 3))) })
}

func (v *volume) setXattr(p path, attribute string, value []byte) error {
	return v.at(p, func(name string) error { return unix.Lsetxattr(name, attribute, value, 0) })
}

// acl returns an ACL that gives a user access, as the kernel's include/uapi/linux/posix_acl_xattr.h encodes it.
func acl(user uint32) []byte {
	const owner, namedUser, group, mask, other = 0x01, 0x02, 0x04, 0x10, 0x20
	encoded := binary.LittleEndian.AppendUint32(nil, 2)
	for _, tag := range []uint16{owner, namedUser, group, mask, other} {
		encoded = binary.LittleEndian.AppendUint16(encoded, tag)
		encoded = binary.LittleEndian.AppendUint16(encoded, 6)
		encoded = binary.LittleEndian.AppendUint32(encoded, user)
	}
	return encoded
}

func (v *volume) setTime(p path, modified unix.Timespec) error {
	return v.at(p, func(name string) error {
		return unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{modified, modified}, unix.AT_SYMLINK_NOFOLLOW)
	})
}

func (v *volume) addFlag(p path, flag uint32) error {
	return v.open(p, os.O_RDONLY, func(file *os.File) error {
		flags, err := unix.IoctlGetUint32(int(file.Fd()), unix.FS_IOC_GETFLAGS)
		if err != nil {
			return err
		}
		return unix.IoctlSetPointerInt(int(file.Fd()), unix.FS_IOC_SETFLAGS, int(flags|flag))
	})
}
