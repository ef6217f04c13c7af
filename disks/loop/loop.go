// Package loop makes block devices of files by the kernel's loop driver.
//
// Loop devices belong to the kernel, not to a mount namespace or a container: others on
// the machine may have files of the same path. So a device is known by the device and
// inode numbers of its file. A file never gets a second device, through which two file
// systems would write past each other.
//
// A device lives as long as somebody has it open or mounted, and then goes by itself: a
// crash leaves none behind. Hold makes one stay without a user.
//
// A device gives back blocks of its file that are trimmed. It could be kept from that by its
// limits in sysfs, but newer kernels then keep the next file from it too, until the next boot:
// whoever reserved the blocks reserves them again.
package loop

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Device is an open loop device, not always for writing. Close it when it is mounted, or
// needed no more.
type Device struct {
	*os.File // /dev/loopN
	info     unix.LoopInfo64
}

// Control is the device by which others are asked for.
const Control = "/dev/loop-control"

// attaching holds back the process's own attempts: each asks for the first free device.
var attaching sync.Mutex

// Available says whether there can be loop devices on this host, and else why not.
func Available() error {
	f, err := os.OpenFile(Control, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("this host has no loop devices: %w: `modprobe loop` loads the kernel's driver", err)
	}
	return f.Close()
}

// known are the devices that files had when they were last looked for: a guess, for others may
// have taken them since.
var known sync.Map // of key to path

type key struct{ dev, inode uint64 }

func keyOf(i fs.FileInfo) (k key) {
	if st, ok := i.Sys().(*syscall.Stat_t); ok {
		k = key{st.Dev, st.Ino}
	}
	return k
}

// guess looks at the device that the file had.
func guess(i fs.FileInfo) *Device {
	path, ok := known.Load(keyOf(i))
	if !ok {
		return nil
	}
	if dev, err := os.Open(path.(string)); err == nil {
		if d, err := status(dev); err == nil && d.Of(i) {
			return d
		}
		dev.Close()
	}
	known.Delete(keyOf(i))
	return nil
}

// Attach gives the device of the file, which it makes if there is none, and if refuse has
// nothing against any other device of Namesakes. The file must be open for writing, by the
// name that it has.
func Attach(ctx context.Context, f *os.File, refuse func(*Device) error) (*Device, error) {
	return AttachWithSectorSize(ctx, f, 0, refuse)
}

// AttachWithSectorSize is Attach for a device whose logical sectors have that many bytes. With 0 the
// kernel chooses, by the file's alignment for direct I/O. A device that exists already keeps its size.
func AttachWithSectorSize(ctx context.Context, f *os.File, sectorSize int, refuse func(*Device) error) (*Device, error) {
	i, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if d := guess(i); d != nil {
		return d, nil
	}

	attaching.Lock()
	defer attaching.Unlock()
	// Another noded may be about to do the same.
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	defer func() { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }() // it goes with the file, too
	if d, err := own(f, i, refuse); d != nil || err != nil {
		return d, err
	}
	ctl, err := os.OpenFile(Control, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("ask for a loop device: %w", err)
	}
	defer ctl.Close()
	for {
		d, err := claim(ctl, f, sectorSize)
		// Between the answer and the claim another program may have taken the device.
		if !errors.Is(err, unix.EBUSY) {
			return d, err
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

func claim(ctl, f *os.File, sectorSize int) (*Device, error) {
	n, err := unix.IoctlRetInt(int(ctl.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, fmt.Errorf("ask for a loop device: %w", err)
	}
	dev, err := os.OpenFile("/dev/loop"+strconv.Itoa(n), os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("open the free loop device: %w", err)
	}
	// Through direct I/O the file's data is cached once, not twice, and a flush of the device is one of the disk.
	// Where the file system has none, the kernel takes the other way.
	// A given sector size may be too small for direct I/O. Older kernels can then fall back only if the file was
	// opened without O_DIRECT; the device's flag alone selects direct I/O where it works.
	flags := os.O_RDWR | unix.O_DIRECT
	if sectorSize != 0 {
		flags = os.O_RDWR
	}
	back, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), flags, 0)
	if err != nil {
		back = f
	} else {
		defer back.Close()
	}
	c := unix.LoopConfig{Fd: uint32(back.Fd()), Size: uint32(sectorSize), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	err = unix.IoctlLoopConfigure(int(dev.Fd()), &c)
	if errors.Is(err, unix.EINVAL) && back != f {
		c.Fd, c.Info.Flags = uint32(f.Fd()), unix.LO_FLAGS_AUTOCLEAR
		err = unix.IoctlLoopConfigure(int(dev.Fd()), &c)
	}
	if err != nil {
		dev.Close()
		return nil, fmt.Errorf("make %s of %s: %w", dev.Name(), f.Name(), err)
	}
	d, err := status(dev)
	if err != nil {
		dev.Close()
		return nil, err
	}
	known.Store(key{d.info.Device, d.info.Inode}, dev.Name())
	return d, nil
}

func status(dev *os.File) (*Device, error) {
	info, err := unix.IoctlLoopGetStatus64(int(dev.Fd()))
	if err != nil {
		return nil, fmt.Errorf("ask %s for its file: %w", dev.Name(), err)
	}
	return &Device{File: dev, info: *info}, nil
}

// Find gives the device of the file; nil: it has none.
func Find(f *os.File) (*Device, error) {
	i, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if d := guess(i); d != nil {
		return d, nil
	}
	return own(f, i, func(*Device) error { return nil })
}

func own(f *os.File, i fs.FileInfo, refuse func(*Device) error) (own *Device, err error) {
	all, err := Namesakes(f)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if d.Of(i) {
			own = d
			continue
		}
		err = errors.Join(err, refuse(d))
		d.Close()
	}
	if own != nil {
		known.Store(keyOf(i), own.Name())
		return own, nil
	}
	return nil, err
}

// Namesakes gives the devices of all files whose paths end as that of f does, in two names:
// its own, that of one that it took the place of, and those of other hosts on this kernel.
func Namesakes(f *os.File) (out []*Device, err error) {
	end := "/" + filepath.Join(filepath.Base(filepath.Dir(f.Name())), filepath.Base(f.Name()))
	used, err := filepath.Glob("/sys/block/loop*/loop/backing_file") // a free device has no such file
	if err != nil {
		return nil, err
	}
	for _, says := range used {
		path, err := os.ReadFile(says)
		if err != nil || !strings.HasSuffix(strings.TrimSuffix(strings.TrimSpace(string(path)), " (deleted)"), end) {
			continue // gone since, or of somebody else
		}
		// Not for writing: udev would look at the device anew.
		dev, err := os.Open("/dev/" + filepath.Base(filepath.Dir(filepath.Dir(says))))
		if err == nil {
			// As long as the device is open here, it stays what it is.
			var d *Device
			if d, err = status(dev); err == nil {
				out = append(out, d)
				continue
			}
			dev.Close()
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENXIO) { // gone since
			for _, d := range out {
				d.Close()
			}
			return nil, fmt.Errorf("look for the loop device of %s: %w", f.Name(), err)
		}
	}
	return out, nil
}

// Of says whether the device is that of the file.
func (d *Device) Of(file fs.FileInfo) bool {
	return keyOf(file) == key{d.info.Device, d.info.Inode}
}

// Number is the device's own, as the mount table has it.
func (d *Device) Number() (major, minor uint32, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(d.Fd()), &st); err != nil {
		return 0, 0, fmt.Errorf("stat %s: %w", d.Name(), err)
	}
	return unix.Major(st.Rdev), unix.Minor(st.Rdev), nil
}

// SectorSize returns the size of the device's logical sectors in bytes.
func (d *Device) SectorSize() (int, error) {
	size, err := unix.IoctlGetUint32(int(d.Fd()), unix.BLKSSZGET)
	if err != nil {
		return 0, fmt.Errorf("read the sector size of %s: %w", d.Name(), err)
	}
	return int(size), nil
}

// Hold has the device stay, or not stay any more, when nobody has it open.
func (d *Device) Hold(stay bool) error {
	info, err := unix.IoctlLoopGetStatus64(int(d.Fd()))
	if err == nil {
		info.Flags &^= unix.LO_FLAGS_AUTOCLEAR
		if !stay {
			info.Flags |= unix.LO_FLAGS_AUTOCLEAR
		}
		err = unix.IoctlLoopSetStatus64(int(d.Fd()), info)
	}
	if err != nil {
		return fmt.Errorf("have %s stay or go: %w", d.Name(), err)
	}
	return nil
}

// Grow gives the device the size that its file has now.
func (d *Device) Grow() error {
	if err := unix.IoctlSetInt(int(d.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
		return fmt.Errorf("grow %s: %w", d.Name(), err)
	}
	return nil
}
