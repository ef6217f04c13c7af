// Package blockdevice formats, checks, mounts and resizes the file systems of volumes on block devices.
//
// Preserving the data on a device that was specified by mistake matters more than starting a pod. A device is therefore
// formatted only if it is readable, starts with nothing but zeros, and is not in use on the host.
package blockdevice

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// Spec describes a file system on a device and how to mount it.
type Spec struct {
	Device   string
	Type     string // the file system type; defaults to ext4
	Options  []string
	ReadOnly bool
}

// mkfsTools holds, for each file system type, the package that provides mkfs and the arguments for a device that is
// known to be empty.
var mkfsTools = map[string]struct {
	pkg  string
	args []string
}{
	"ext2":  {"e2fsprogs", []string{"-q", "-F", "-m", "0"}},
	"ext3":  {"e2fsprogs", []string{"-q", "-F", "-m", "0"}},
	"ext4":  {"e2fsprogs", []string{"-q", "-F", "-m", "0"}},
	"xfs":   {"xfsprogs", []string{"-q", "-f"}},
	"btrfs": {"btrfs-progs", []string{"-q", "-f"}},
}

// Is reports whether path is a block device, following symlinks.
func Is(path string) (bool, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return false, fmt.Errorf("stat %s: %w", path, err)
	}
	return st.Mode&unix.S_IFMT == unix.S_IFBLK, nil
}

// deviceLocks maps a device path to its *sync.Mutex.
var deviceLocks sync.Map

// Lock serializes the setup of a device within this process. It returns the function that releases the lock.
func Lock(device string) (done func()) {
	mu, _ := deviceLocks.LoadOrStore(device, &sync.Mutex{})
	mu.(*sync.Mutex).Lock()
	return mu.(*sync.Mutex).Unlock
}

// Mount mounts the device on the existing directory dir. The caller must hold the device's Lock. If the device is
// already mounted elsewhere, both mounts share the file system. Cancelling ctx does not interrupt mkfs or fsck.
func Mount(ctx context.Context, s Spec, dir string) error {
	if s.Type == "" {
		s.Type = "ext4"
	}
	existing, err := findMount(s.Device)
	if err != nil {
		return err
	}
	options := strings.Split(strings.Join(s.Options, ","), ",")
	s.ReadOnly = s.ReadOnly || slices.Contains(options, "ro") // a read-only device is neither formatted nor repaired
	readOnly := s.ReadOnly
	options = slices.DeleteFunc(options, func(o string) bool { return o == "ro" || o == "" })
	switch {
	case existing == nil:
		if err := prepareFileSystem(ctx, s); err != nil {
			return err
		}
	case existing.FSType != s.Type: // A type such as proc ignores the device, and would give the pod the host's files.
		return fmt.Errorf("%s is mounted as %s on this host, not as the requested file system %s: set fsType to match", s.Device, existing.FSType, s.Type)
	case !readOnly && slices.Contains(strings.Split(existing.VFSOptions, ","), "ro"):
		return fmt.Errorf("%s is mounted read-only on this host at %s: it cannot be mounted for writing until that mount is removed", s.Device, existing.Mountpoint)
	default: // all mounts share the file system's read-only flag, so a reader must adopt it
		readOnly = slices.Contains(strings.Split(existing.VFSOptions, ","), "ro")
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
	isMounted, err := mounts.Is(dir)
	if err == nil && !isMounted {
		err = fmt.Errorf("mount reported success and did not mount %s: check that the device still exists", s.Device)
	}
	return err
}

// prepareFileSystem ensures that the device holds a consistent file system of the requested type.
func prepareFileSystem(ctx context.Context, s Spec) error {
	content, err := Content(ctx, s.Device)
	if err != nil {
		return err
	}
	switch {
	case content == "" && s.ReadOnly:
		return fmt.Errorf("%s is empty and cannot be formatted, because the volume is read-only", s.Device)
	case content == "":
		return format(ctx, s)
	case content != s.Type:
		return fmt.Errorf("%s contains %s, not the requested file system %s, and was left unchanged. Set fsType to match, or, if the data is not needed, wipe the device: wipefs -a %s && dd if=/dev/zero of=%s bs=1M count=1",
			s.Device, content, s.Type, s.Device, s.Device)
	case s.ReadOnly:
		return nil
	}
	return fsck(ctx, s)
}

// dataProbeBytes is how many bytes at the start of a device must be zero for it to count as empty.
const dataProbeBytes = 1 << 20

// Content returns the type of a device's content as blkid reports it, or a description of other data. It returns "" if
// the device is empty.
func Content(ctx context.Context, device string) (string, error) {
	out, err := hosttool.Tool{Name: "blkid", Package: "util-linux"}.Run(ctx, "--probe", "--match-tag", "TYPE", "--match-tag", "PTTYPE", "--output", "export", device)
	if err != nil && hosttool.Code(err) != 2 { // exit code 2 means no known signature or an unreadable device
		return "", fmt.Errorf("probe %s: %w", device, err)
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
	return probeForData(ctx, device)
}

// probeForData checks the start of a device for non-zero bytes. It reads in a goroutine that is abandoned if the device
// hangs.
func probeForData(ctx context.Context, device string) (string, error) {
	type result struct {
		content string
		err     error
	}
	done := make(chan result, 1)
	go func() {
		f, err := os.Open(device)
		if err != nil {
			done <- result{err: err}
			return
		}
		defer f.Close()
		content, err := describeStart(f, device)
		done <- result{content, err}
	}()
	select {
	case a := <-done:
		return a.content, a.err
	case <-ctx.Done():
		return "", fmt.Errorf("%s does not respond: %w", device, ctx.Err())
	}
}

func describeStart(r io.ReaderAt, device string) (string, error) {
	b := make([]byte, dataProbeBytes)
	n, err := r.ReadAt(b, 0)
	switch {
	case slices.ContainsFunc(b[:n], func(c byte) bool { return c != 0 }):
		return "data of an unknown kind", nil
	case n == 0 || err != nil && !errors.Is(err, io.EOF): // The unreadable part may hold a file system.
		return "", fmt.Errorf("read %s: %w", device, errors.Join(err, errors.New("check that a disk is attached")))
	}
	return "", nil
}

// format creates the file system. It cannot be cancelled, because a partial file system would later be taken for
// existing data.
func format(ctx context.Context, s Spec) error {
	m, ok := mkfsTools[s.Type]
	if !ok {
		return fmt.Errorf("%s is empty, but this node cannot create a %q file system: use ext4, xfs or btrfs, or format the device manually", s.Device, s.Type)
	}
	if err := checkNotInUse(s.Device); err != nil {
		return fmt.Errorf("%s is in use on this host: %w", s.Device, err)
	}
	_, err := hosttool.Tool{Name: "mkfs." + s.Type, Package: m.pkg}.Run(context.WithoutCancel(ctx), append(slices.Clone(m.args), s.Device)...)
	if err != nil {
		return fmt.Errorf("format %s: %w", s.Device, err)
	}
	return nil
}

// checkNotInUse returns an error if anything has the device open exclusively, as a mount, a volume group or a RAID has.
func checkNotInUse(device string) error {
	// A child that is forked meanwhile would keep this claim until its exec, and mkfs would find the device busy.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := unix.Open(device, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

// fsck repairs damage from a crash, as far as that is possible without prompting.
func fsck(ctx context.Context, s Spec) error {
	if !strings.HasPrefix(s.Type, "ext") {
		return nil // other file systems recover when they are mounted
	}
	_, err := hosttool.Tool{Name: "fsck." + s.Type, Package: "e2fsprogs"}.Run(context.WithoutCancel(ctx), "-p", s.Device)
	if hosttool.Code(err)&^1 != 0 { // exit code 1 means that errors were corrected
		return fmt.Errorf("the file system on %s is damaged; check it with `fsck.%s %s`: %w", s.Device, s.Type, s.Device, err)
	}
	return nil
}

// findMount returns a mount of the device on this host, or nil if it is not mounted.
func findMount(device string) (*mountinfo.Info, error) {
	var want unix.Stat_t
	if err := unix.Stat(device, &want); err != nil {
		return nil, fmt.Errorf("stat %s: %w", device, err)
	}
	all, err := mounts.Table("/")
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		if uint64(unix.Mkdev(uint32(m.Major), uint32(m.Minor))) == want.Rdev {
			return m, nil
		}
		// btrfs reports an anonymous device number, so compare the mount source.
		var st unix.Stat_t
		if strings.HasPrefix(m.Source, "/dev/") && unix.Stat(m.Source, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && st.Rdev == want.Rdev {
			return m, nil
		}
	}
	return nil, nil
}
