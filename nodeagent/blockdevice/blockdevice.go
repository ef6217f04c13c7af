// Package blockdevice mounts the file systems of block devices that volumes are, and
// makes one where there is nothing yet.
//
// What is on a device that somebody named by mistake is worth more than a pod that
// starts. So a file system is made only on a device that can be read, in whose first
// part there are only zeros, and that nothing of the host uses.
package blockdevice

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/hosttool"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// Spec is a file system on a device, and how it is to be mounted.
type Spec struct {
	Device   string
	Type     string // of the file system; "" is ext4
	Options  []string
	ReadOnly bool
}

// makers are the programs that make file systems, by type, and their arguments for a device that is known to be empty.
var makers = map[string]struct {
	pack string
	args []string
}{
	"ext2":  {"e2fsprogs", []string{"-q", "-F", "-m", "0"}},
	"ext3":  {"e2fsprogs", []string{"-q", "-F", "-m", "0"}},
	"ext4":  {"e2fsprogs", []string{"-q", "-F", "-m", "0"}},
	"xfs":   {"xfsprogs", []string{"-q", "-f"}},
	"btrfs": {"btrfs-progs", []string{"-q", "-f"}},
}

// Is says whether path leads to a block device.
func Is(path string) (bool, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return false, fmt.Errorf("look at %s: %w", path, err)
	}
	return st.Mode&unix.S_IFMT == unix.S_IFBLK, nil
}

// held is of *sync.Mutex by path: devices that are being made ready.
var held sync.Map

// Alone waits until nobody else of this process makes the device ready for a pod, and
// keeps others waiting until the function that it returns is called.
func Alone(device string) (done func()) {
	mu, _ := held.LoadOrStore(device, &sync.Mutex{})
	mu.(*sync.Mutex).Lock()
	return mu.(*sync.Mutex).Unlock
}

// Mount mounts the device on dir, which exists. Its caller has it Alone. Where it is mounted already for somebody
// else, both have the same files. The context bounds each of its steps but making a file system.
func Mount(ctx context.Context, s Spec, dir string) error {
	if s.Type == "" {
		s.Type = "ext4"
	}
	used, err := mounted(s.Device)
	if err != nil {
		return err
	}
	options := strings.Split(strings.Join(s.Options, ","), ",")
	s.ReadOnly = s.ReadOnly || slices.Contains(options, "ro") // so neither formatted nor repaired
	readOnly := s.ReadOnly
	options = slices.DeleteFunc(options, func(o string) bool { return o == "ro" || o == "" })
	switch {
	case used == nil:
		if err := ready(ctx, s); err != nil {
			return err
		}
	case !readOnly && slices.Contains(strings.Split(used.VFSOptions, ","), "ro"):
		return fmt.Errorf("%s is mounted read-only on this host, at %s: until that ends, nobody can write to it", s.Device, used.Mountpoint)
	default: // a file system is written to, or not, as a whole: who only reads shares it with who writes
		readOnly = slices.Contains(strings.Split(used.VFSOptions, ","), "ro")
	}
	args := []string{"-t", s.Type}
	if readOnly {
		options = append(options, "ro")
	}
	if len(options) > 0 {
		args = append(args, "-o", strings.Join(options, ","))
	}
	if _, err := (hosttool.Tool{Name: "mount", Package: "mount"}).Run(ctx, append(args, "--", s.Device, dir)...); err != nil {
		return fmt.Errorf("mount %s as %s: %w", s.Device, s.Type, err)
	}
	// With the option nofail, mount succeeds although the device has gone. The pod would then write to the host's disk.
	there, err := mounts.Is(dir)
	if err == nil && !there {
		err = fmt.Errorf("mount reported success and did not mount %s: check that the device still exists", s.Device)
	}
	return err
}

// ready sees that there is a whole file system of the wanted type on the device.
func ready(ctx context.Context, s Spec) error {
	there, err := Content(ctx, s.Device)
	if err != nil {
		return err
	}
	switch {
	case there == "" && s.ReadOnly:
		return fmt.Errorf("%s is empty, and is to be mounted read-only: nothing can be made on it", s.Device)
	case there == "":
		return format(ctx, s)
	case there != s.Type:
		return fmt.Errorf("%s has %s on it, not the file system %s that the volume is to have. It is left as it is. Name what is there as fsType, or, if nobody needs it, empty the device: wipefs -a %s && dd if=/dev/zero of=%s bs=1M count=1",
			s.Device, there, s.Type, s.Device, s.Device)
	case s.ReadOnly:
		return nil
	}
	return check(ctx, s)
}

// looked is how much of a device's beginning tells whether there is something on it.
const looked = 1 << 20

// Content names what is on a device, as blkid does; "": only zeros, as far as was looked.
func Content(ctx context.Context, device string) (string, error) {
	out, err := hosttool.Tool{Name: "blkid", Package: "util-linux"}.Run(ctx, "--probe", "--match-tag", "TYPE", "--match-tag", "PTTYPE", "--output", "export", device)
	if err != nil && hosttool.Code(err) != 2 { // 2: it knows nothing that is there, or could not read it
		return "", fmt.Errorf("see what is on %s: %w", device, err)
	}
	var table string
	for line := range strings.Lines(out) {
		if t, ok := strings.CutPrefix(strings.TrimSpace(line), "TYPE="); ok {
			return t, nil
		}
		if t, ok := strings.CutPrefix(strings.TrimSpace(line), "PTTYPE="); ok {
			table = t
		}
	}
	if table != "" {
		return "a partition table (" + table + ")", nil
	}
	return blank(ctx, device)
}

// blank looks for anything but zeros. A device may not answer: who waits for it is left behind.
func blank(ctx context.Context, device string) (string, error) {
	type answer struct {
		there string
		err   error
	}
	done := make(chan answer, 1)
	go func() {
		f, err := os.Open(device)
		if err != nil {
			done <- answer{err: err}
			return
		}
		defer f.Close()
		b := make([]byte, looked)
		n, err := f.ReadAt(b, 0)
		switch {
		case n == 0:
			done <- answer{err: fmt.Errorf("read %s: %w", device, errors.Join(err, errors.New("is there a disk behind it?")))}
		case slices.ContainsFunc(b[:n], func(c byte) bool { return c != 0 }):
			done <- answer{there: "data of an unknown kind"}
		default:
			done <- answer{}
		}
	}()
	select {
	case a := <-done:
		return a.there, a.err
	case <-ctx.Done():
		return "", fmt.Errorf("%s does not answer: %w", device, ctx.Err())
	}
}

// format makes the file system. It is not stopped in the middle: half of one would be something on the device.
func format(ctx context.Context, s Spec) error {
	m, ok := makers[s.Type]
	if !ok {
		return fmt.Errorf("%s is empty, and this node makes no file system %q there: take ext4, xfs or btrfs, or make it by hand", s.Device, s.Type)
	}
	if err := unclaimed(s.Device); err != nil {
		return fmt.Errorf("%s is in use on this host: %w", s.Device, err)
	}
	_, err := hosttool.Tool{Name: "mkfs." + s.Type, Package: m.pack}.Run(context.WithoutCancel(ctx), append(slices.Clone(m.args), s.Device)...)
	if err != nil {
		return fmt.Errorf("make a file system on %s: %w", s.Device, err)
	}
	return nil
}

// unclaimed returns an error if anything has the device open exclusively, as a mount, a volume group or a RAID has.
func unclaimed(device string) error {
	// A child that is forked meanwhile would keep this claim until its exec, and mkfs would find the device busy.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := unix.Open(device, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

// check mends what a crash left, where that can be done without a question.
func check(ctx context.Context, s Spec) error {
	if !strings.HasPrefix(s.Type, "ext") {
		return nil // the others do so when they are mounted
	}
	_, err := hosttool.Tool{Name: "fsck." + s.Type, Package: "e2fsprogs"}.Run(context.WithoutCancel(ctx), "-p", s.Device)
	if hosttool.Code(err)&^1 != 0 { // 1: mended
		return fmt.Errorf("the file system on %s is damaged; look at it with `fsck.%s %s`: %w", s.Device, s.Type, s.Device, err)
	}
	return nil
}

// mounted returns a place on this host where the device is mounted; nil: there is none.
func mounted(device string) (*mountinfo.Info, error) {
	var want unix.Stat_t
	if err := unix.Stat(device, &want); err != nil {
		return nil, fmt.Errorf("look at %s: %w", device, err)
	}
	all, err := mounts.Table("/")
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		if uint64(unix.Mkdev(uint32(m.Major), uint32(m.Minor))) == want.Rdev {
			return m, nil
		}
		// Btrfs has a number of its own there.
		var st unix.Stat_t
		if strings.HasPrefix(m.Source, "/dev/") && unix.Stat(m.Source, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && st.Rdev == want.Rdev {
			return m, nil
		}
	}
	return nil, nil
}
