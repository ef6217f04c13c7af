// Package mapper puts a device-mapper device on top of a loop device, so that a snapshot can be taken while the device is
// in use. The kernel's Documentation/admin-guide/device-mapper/snapshot.rst describes the targets.
//
// The kernel removes a device once it is neither open nor mounted, as it does a loop device. No device is ever suspended
// explicitly: resuming one that has a new table suspends it, swaps the table and resumes it in one system call. A process
// that is killed therefore leaves no device suspended.
package mapper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

const (
	control = "/dev/mapper/control"
	// namePrefix precedes the name of the loop device. The udev rules match it. A name without a hyphen cannot be LVM's.
	namePrefix  = "tripod."
	sectorBytes = 512 // the unit of tables, whatever the device's sector size
)

// A killed dmsetup could leave a device without a table.
var dmsetup = hosttool.Tool{Name: "dmsetup", Package: "dmsetup", Leave: true}

// run does not wait for udev, because the kernel creates /dev/dm-N itself.
func run(ctx context.Context, args ...string) (string, error) {
	return dmsetup.Run(ctx, append([]string{"--noudevsync"}, args...)...)
}

// Available returns an error if this host cannot create devices.
func Available() error {
	f, err := os.OpenFile(control, os.O_RDWR, 0) // This loads the module.
	if err != nil {
		return fmt.Errorf("this host has no device mapper: %w", err)
	}
	f.Close()
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != "/dev", false })
	if err != nil {
		return fmt.Errorf("read the mount table: %w", err)
	}
	if len(mounts) == 0 || mounts[len(mounts)-1].FSType != "devtmpfs" {
		return errors.New("new devices do not appear in /dev, because it is not a devtmpfs")
	}
	return dmsetup.Find()
}

// Device is a mapping of a whole loop device. It is open read-only.
type Device struct {
	*os.File // /dev/dm-N
	name     string
	loop     *os.File
}

func nameFor(loop *os.File) string { return namePrefix + filepath.Base(loop.Name()) }

// holders returns the kernel's names, such as dm-3, of the devices on top of a loop device, by their mapper names.
func holders(loop string) map[string]string {
	paths, _ := filepath.Glob("/sys/block/" + filepath.Base(loop) + "/holders/dm-*") // The pattern is valid.
	byName := map[string]string{}
	for _, path := range paths {
		byName[mapperName(filepath.Base(path))] = filepath.Base(path)
	}
	return byName
}

// mapperName returns "" for a device that has been removed.
func mapperName(kernelName string) string {
	b, _ := os.ReadFile("/sys/block/" + kernelName + "/dm/name")
	return strings.TrimSpace(string(b))
}

// openHolder returns nil if the loop device has no such holder.
func openHolder(loop *os.File, name string) (*os.File, error) {
	kernelName, ok := holders(loop.Name())[name]
	if !ok {
		return nil, nil
	}
	f, err := os.Open("/dev/" + kernelName)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENXIO) { // It is being removed.
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if mapperName(kernelName) != name { // Another device has got its number.
		return nil, f.Close()
	}
	return f, nil
}

// Find returns the mapping of a loop device, or nil if it has none. loop must stay open while the result is used.
func Find(loop *os.File) (*Device, error) {
	f, err := openHolder(loop, nameFor(loop))
	if f == nil {
		return nil, err
	}
	return &Device{File: f, name: nameFor(loop), loop: loop}, nil
}

// Top returns the path of the mapping of the loop device with the given path, or that path if it has none.
func Top(loop string) string {
	if kernelName, ok := holders(loop)[namePrefix+filepath.Base(loop)]; ok {
		return "/dev/" + kernelName
	}
	return loop
}

// Create maps a loop device that has no mapping and is not mounted. loop must stay open while the result is used.
func Create(ctx context.Context, loop *os.File) (*Device, error) {
	d := &Device{name: nameFor(loop), loop: loop}
	table, err := d.table(linear)
	if err != nil {
		return nil, err
	}
	if d.File, err = create(ctx, loop, d.name, table); err != nil {
		return nil, err
	}
	return d, nil
}

// create opens a new device on top of loop.
func create(ctx context.Context, loop *os.File, name, table string) (_ *os.File, err error) {
	ctx = context.WithoutCancel(ctx) // A device that appears after this call has returned would stay.
	defer func() {
		if err != nil { // This also frees a name that a killed dmsetup has left.
			_, _ = run(ctx, "remove", "--deferred", name)
		}
	}()
	if _, err := run(ctx, "create", name, "--table", table); err != nil {
		return nil, err
	}
	f, err := openHolder(loop, name)
	if err != nil {
		return nil, err
	}
	if f == nil {
		return nil, fmt.Errorf("the new device %s is missing in /dev", name)
	}
	if _, err := run(ctx, "remove", "--deferred", name); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Hold sets whether the device stays after its last user closes it.
func (d *Device) Hold(ctx context.Context, stay bool) error {
	args := []string{"remove", "--deferred", d.name}
	if stay {
		args = []string{"message", d.name, "0", "@cancel_deferred_remove"}
	}
	_, err := run(ctx, args...)
	return err
}

// target is the kind of a volume's table.
type target string

const (
	linear target = "linear"
	// origin copies data to the snapshots before it is overwritten. It is slower, and rejects discards.
	origin target = "snapshot-origin"
)

func sectors(device *os.File) (int64, error) {
	size, err := device.Seek(0, io.SeekEnd)
	return size / sectorBytes, err
}

func (d *Device) table(t target) (string, error) {
	length, err := sectors(d.loop)
	if err != nil {
		return "", err
	}
	table := fmt.Sprintf("0 %d %s %s", length, t, d.loop.Name())
	if t == linear {
		table += " 0"
	}
	return table, nil
}

func (d *Device) currentTarget(ctx context.Context) (target, error) {
	table, err := run(ctx, "table", d.name)
	if slices.Contains(strings.Fields(table), string(origin)) {
		return origin, err
	}
	return linear, err
}

// tableLocks has a *sync.Mutex for each name, because a volume can be expanded while its snapshot is removed.
var tableLocks sync.Map

func (d *Device) lockTable() (unlock func()) {
	value, _ := tableLocks.LoadOrStore(d.name, new(sync.Mutex))
	mu := value.(*sync.Mutex)
	mu.Lock()
	return mu.Unlock
}

// load prepares the next table, which replaces any that was prepared earlier.
func (d *Device) load(ctx context.Context, t target) error {
	table, err := d.table(t)
	if err != nil {
		return err
	}
	_, err = run(ctx, "load", d.name, "--table", table)
	return err
}

// activateTable waits for the requests in progress and swaps the table. It neither flushes nor freezes the file system.
func activateTable(ctx context.Context, name string) error {
	_, err := run(ctx, "resume", "--nolockfs", name)
	return err
}

// Fit gives the device the size of its loop device. A snapshot keeps its size and content.
func (d *Device) Fit(ctx context.Context) error {
	own, ownErr := sectors(d.File)
	want, err := sectors(d.loop)
	if err := errors.Join(ownErr, err); err != nil || own == want {
		return err
	}
	defer d.lockTable()()
	t, err := d.currentTarget(ctx)
	if err != nil {
		return err
	}
	if err := d.load(ctx, t); err != nil {
		return err
	}
	return activateTable(ctx, d.name)
}
