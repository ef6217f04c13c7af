// Package loop attaches files to Linux loop devices.
//
// Loop devices are global to the kernel, so other mount namespaces and containers may have attached files with the same
// path. A device is therefore identified by the device and inode numbers of its backing file. A file never gets a
// second device, because two mounts would corrupt its file system.
//
// The kernel detaches a device once it is neither open nor mounted, so a crash leaves none behind. Hold keeps an unused
// device attached.
//
// A discard on the device frees blocks of the backing file. The limits in sysfs can disable that, but newer kernels
// then keep it disabled for the device's next file too, until a reboot. Callers that reserve blocks must therefore
// reserve them again.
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

// Device is an open loop device, which may be open read-only. Close it once it is mounted or no longer needed.
type Device struct {
	*os.File // /dev/loopN
	info     unix.LoopInfo64
}

// Control is the control device that allocates loop devices.
const Control = "/dev/loop-control"

// attachMu serializes attach calls in this process, because concurrent calls would all be offered the same free device.
var attachMu sync.Mutex

// Available returns an error if this host does not support loop devices.
func Available() error {
	f, err := os.OpenFile(Control, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("this host has no loop devices: %w: `modprobe loop` loads the kernel's driver", err)
	}
	return f.Close()
}

// deviceCache holds the last known device of each file. An entry is only a hint, because the device may have been
// reused.
var deviceCache sync.Map // fileID to device path

type fileID struct{ dev, inode uint64 }

func fileIDOf(i fs.FileInfo) (k fileID) {
	if st, ok := i.Sys().(*syscall.Stat_t); ok {
		k = fileID{st.Dev, st.Ino}
	}
	return k
}

// openCachedDevice opens the file's cached device. It returns nil if there is none or the entry is stale.
func openCachedDevice(i fs.FileInfo) *Device {
	path, ok := deviceCache.Load(fileIDOf(i))
	if !ok {
		return nil
	}
	if dev, err := os.Open(path.(string)); err == nil {
		if d, err := newDevice(dev); err == nil && d.Of(i) {
			return d
		}
		dev.Close()
	}
	deviceCache.Delete(fileIDOf(i))
	return nil
}

// Attach returns the file's loop device, attaching one if there is none. Before it attaches, it calls checkOther for
// each device that FindByPathSuffix returns, and fails if that fails. The file must be open for writing under its
// current name.
func Attach(ctx context.Context, f *os.File, checkOther func(*Device) error) (*Device, error) {
	return AttachWithSectorSize(ctx, f, 0, checkOther)
}

// AttachWithSectorSize is like Attach, but sets the logical sector size in bytes. If sectorSize is 0, the kernel
// derives it from the file's direct I/O alignment. An existing device keeps its sector size.
func AttachWithSectorSize(ctx context.Context, f *os.File, sectorSize int, checkOther func(*Device) error) (*Device, error) {
	i, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if d := openCachedDevice(i); d != nil {
		return d, nil
	}

	attachMu.Lock()
	defer attachMu.Unlock()
	// Another noded process may be attaching the same file.
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	defer func() { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }() // closing the file also releases the lock
	if d, err := scanForDevice(f, i, checkOther); d != nil || err != nil {
		return d, err
	}
	ctl, err := os.OpenFile(Control, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("allocate a loop device: %w", err)
	}
	defer ctl.Close()
	for {
		d, err := attachFreeDevice(ctl, f, sectorSize)
		// Another program may have taken the free device before it was configured.
		if !errors.Is(err, unix.EBUSY) {
			return d, err
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

func attachFreeDevice(ctl, f *os.File, sectorSize int) (*Device, error) {
	n, err := unix.IoctlRetInt(int(ctl.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, fmt.Errorf("allocate a loop device: %w", err)
	}
	dev, err := os.OpenFile("/dev/loop"+strconv.Itoa(n), os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("open the free loop device: %w", err)
	}
	// With direct I/O the data is cached only once, and flushing the device flushes the disk. If the file system does
	// not support it, the kernel falls back to buffered I/O. A given sector size may be too small for direct I/O. Older
	// kernels can then fall back only if the file was opened without O_DIRECT; the device's flag alone selects direct
	// I/O where it works.
	flags := os.O_RDWR | unix.O_DIRECT
	if sectorSize != 0 {
		flags = os.O_RDWR
	}
	backing, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), flags, 0)
	if err != nil {
		backing = f
	} else {
		defer backing.Close()
	}
	c := unix.LoopConfig{Fd: uint32(backing.Fd()), Size: uint32(sectorSize), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	err = unix.IoctlLoopConfigure(int(dev.Fd()), &c)
	if errors.Is(err, unix.EINVAL) && backing != f {
		c.Fd, c.Info.Flags = uint32(f.Fd()), unix.LO_FLAGS_AUTOCLEAR
		err = unix.IoctlLoopConfigure(int(dev.Fd()), &c)
	}
	if err != nil {
		dev.Close()
		return nil, fmt.Errorf("attach %s to %s: %w", dev.Name(), f.Name(), err)
	}
	d, err := newDevice(dev)
	if err != nil {
		dev.Close()
		return nil, err
	}
	deviceCache.Store(fileID{d.info.Device, d.info.Inode}, dev.Name())
	return d, nil
}

func newDevice(dev *os.File) (*Device, error) {
	info, err := unix.IoctlLoopGetStatus64(int(dev.Fd()))
	if err != nil {
		return nil, fmt.Errorf("get the status of %s: %w", dev.Name(), err)
	}
	return &Device{File: dev, info: *info}, nil
}

// Find returns the file's loop device, or nil if it has none.
func Find(f *os.File) (*Device, error) {
	i, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if d := openCachedDevice(i); d != nil {
		return d, nil
	}
	return scanForDevice(f, i, func(*Device) error { return nil })
}

func scanForDevice(f *os.File, i fs.FileInfo, checkOther func(*Device) error) (match *Device, err error) {
	all, err := FindByPathSuffix(f)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if d.Of(i) {
			match = d
			continue
		}
		err = errors.Join(err, checkOther(d))
		d.Close()
	}
	if match != nil {
		deviceCache.Store(fileIDOf(i), match.Name())
		return match, nil
	}
	return nil, err
}

// FindByPathSuffix returns the devices whose backing file has the same last two path elements as f. They include the
// device of f, that of a file that f replaced, and those of other hosts that share this kernel.
func FindByPathSuffix(f *os.File) (out []*Device, err error) {
	suffix := "/" + filepath.Join(filepath.Base(filepath.Dir(f.Name())), filepath.Base(f.Name()))
	used, err := filepath.Glob("/sys/block/loop*/loop/backing_file") // a free device has no such file
	if err != nil {
		return nil, err
	}
	for _, attribute := range used {
		path, err := os.ReadFile(attribute)
		if err != nil || !strings.HasSuffix(strings.TrimSuffix(strings.TrimSpace(string(path)), " (deleted)"), suffix) {
			continue // detached concurrently, or an unrelated file
		}
		// Open read-only, because udev rescans a device that was open for writing.
		dev, err := os.Open("/dev/" + filepath.Base(filepath.Dir(filepath.Dir(attribute))))
		if err == nil {
			// The backing file cannot change while the device is open.
			var d *Device
			if d, err = newDevice(dev); err == nil {
				out = append(out, d)
				continue
			}
			dev.Close()
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENXIO) { // these errors mean that the device was detached concurrently
			for _, d := range out {
				d.Close()
			}
			return nil, fmt.Errorf("look for the loop device of %s: %w", f.Name(), err)
		}
	}
	return out, nil
}

// Of reports whether file is the device's backing file.
func (d *Device) Of(file fs.FileInfo) bool {
	return fileIDOf(file) == fileID{d.info.Device, d.info.Inode}
}

// Number returns the major and minor device numbers, as shown in the mount table.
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

// Held reports whether Hold(true) was in effect when the device was opened.
func (d *Device) Held() bool { return d.info.Flags&unix.LO_FLAGS_AUTOCLEAR == 0 }

// Refresh makes Held report the current setting.
func (d *Device) Refresh() error {
	info, err := unix.IoctlLoopGetStatus64(int(d.Fd()))
	if err != nil {
		return fmt.Errorf("get the status of %s: %w", d.Name(), err)
	}
	d.info = *info
	return nil
}

// Hold sets whether the device stays attached after its last user closes it.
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
		return fmt.Errorf("change the autoclear flag of %s: %w", d.Name(), err)
	}
	return nil
}

// Grow resizes the device to the current size of its backing file.
func (d *Device) Grow() error {
	if err := unix.IoctlSetInt(int(d.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
		return fmt.Errorf("grow %s: %w", d.Name(), err)
	}
	return nil
}
