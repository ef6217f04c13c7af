package mapper

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	snapshotSuffix = ".snapshot"
	// chunkSectors is the unit that the first write to it copies. Smaller chunks cost more kernel memory, and split reads.
	chunkSectors = 64 << 10 / sectorBytes
)

// ErrInvalid means that the kernel has given a snapshot up, because its store was full or failed.
var ErrInvalid = errors.New("the snapshot is no longer valid")

// SnapshotsAvailable loads the kernel's module for snapshots, and returns an error if that fails.
func SnapshotsAvailable(ctx context.Context) error {
	if _, err := run(ctx, "target-version", "snapshot"); err != nil {
		return fmt.Errorf("load the kernel module dm-snapshot: %w", err)
	}
	return nil
}

// Snapshot is a writable view of a Device at one instant. It does not survive a reboot. If its store is full or fails,
// only the snapshot's own requests fail.
type Snapshot struct {
	*os.File // /dev/dm-N, open read-only
	name     string
	origin   *Device
}

// PrepareSnapshot does all that can be done before Take, and does not affect the device's writes. store is a loop device
// for the data that is overwritten, which the caller may close afterwards. After a failure, call RemoveSnapshots.
func (d *Device) PrepareSnapshot(ctx context.Context, store *os.File) (*Snapshot, error) {
	defer d.lockTable()()
	length, err := sectors(d.File)
	if err != nil {
		return nil, err
	}
	if err := d.load(ctx, origin); err != nil {
		return nil, err
	}
	// A dropped snapshot keeps its name while it is open, although its store's device can be reused.
	s := &Snapshot{name: nameFor(store) + "." + rand.Text()[:8] + snapshotSuffix, origin: d}
	s.File, err = create(ctx, d.loop, s.name, fmt.Sprintf("0 %d snapshot %s %s N %d", length, d.loop.Name(), store.Name(), chunkSectors))
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Take fixes the snapshot's content: it has exactly the writes that the device has completed.
func (s *Snapshot) Take(ctx context.Context) error {
	if err := activateTable(ctx, s.origin.name); err != nil {
		return err
	}
	// A program that scans devices, such as LVM, may have cached earlier content.
	return os.NewSyscallError("drop the cache of "+s.Name(), unix.IoctlSetInt(int(s.Fd()), unix.BLKFLSBUF, 0))
}

// Check returns an error unless the snapshot still has the content that Take gave it.
func (s *Snapshot) Check(ctx context.Context) error {
	status, err := run(ctx, "status", s.name)
	if err != nil {
		return err
	}
	if !strings.Contains(status, "/") { // A valid snapshot reports its used and total sectors.
		return ErrInvalid
	}
	t, err := s.origin.currentTarget(ctx)
	if err != nil {
		return err
	}
	if t != origin {
		return fmt.Errorf("another program has changed the table of %s: repeat the backup", s.origin.name)
	}
	return nil
}

// HasSnapshot reports whether a snapshot of the loop device with the given path exists.
func HasSnapshot(loop string) bool { return len(snapshotNames(loop)) > 0 }

func snapshotNames(loop string) (names []string) {
	for name := range holders(loop) {
		if strings.HasPrefix(name, namePrefix) && strings.HasSuffix(name, snapshotSuffix) {
			names = append(names, name)
		}
	}
	return names
}

// DropSnapshots frees the snapshots of a loop device and their stores. One that is still open fails all its requests.
func DropSnapshots(ctx context.Context, loop *os.File) error {
	for _, name := range snapshotNames(loop.Name()) {
		if err := dropSnapshot(ctx, loop, name); err != nil {
			return err
		}
	}
	return nil
}

func dropSnapshot(ctx context.Context, loop *os.File, name string) error {
	f, err := openHolder(loop, name) // This keeps the kernel from removing it between the commands.
	if f == nil {
		return err
	}
	defer f.Close()
	length, err := sectors(f)
	if err != nil {
		return err
	}
	if _, err := run(ctx, "remove", "--deferred", name); err != nil {
		return err
	}
	if length == 0 { // Its creation was interrupted.
		return nil
	}
	if _, err := run(ctx, "load", name, "--table", fmt.Sprintf("0 %d error", length)); err != nil {
		return err
	}
	return activateTable(ctx, name)
}

// RemoveSnapshots drops the device's snapshots, including those of a process that has died, and makes it linear again.
func (d *Device) RemoveSnapshots(ctx context.Context) error {
	defer d.lockTable()()
	// In this order, the swap of the device's table does not wait for the copies that are queued.
	if err := DropSnapshots(ctx, d.loop); err != nil {
		return err
	}
	t, err := d.currentTarget(ctx)
	if err != nil {
		return err
	}
	if t == linear {
		_, err := run(ctx, "clear", d.name) // A table may have been prepared.
		return err
	}
	if err := d.load(ctx, linear); err != nil {
		return err
	}
	return activateTable(ctx, d.name)
}
