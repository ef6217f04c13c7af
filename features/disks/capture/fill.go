package capture

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

// Fill restores a new volume, which no pod can use until it has succeeded. After a failure, the next call starts with an
// empty volume again.
func (d *Driver) Fill(ctx context.Context, request sitebackup.FillRequest, write func(sitebackup.View) error) error {
	pool, name, err := d.resolve(request.Handle)
	if err != nil {
		return err
	}
	unlock, err := d.locks.Take(ctx, "restored", "", request.Handle)
	if err != nil {
		return err
	}
	defer unlock()
	v, device, err := pool.BeginFill(ctx, name, request.SectorBytes)
	if err != nil || device == nil {
		return err
	}
	defer device.Close()
	// A flush reports only the write errors that occurred after its descriptor was opened.
	f, err := os.Open(device.Name())
	if err != nil {
		return err
	}
	defer f.Close()
	if v.FSType == "" {
		err = fillDevice(f, v.Size, write)
	} else {
		err = fillFileSystem(device.Name(), d.mountPoint(request.Handle), v.FSType, write)
	}
	if err := errors.Join(err, f.Sync(), context.Cause(ctx)); err != nil {
		return err
	}
	return pool.FinishFill(ctx, name)
}

func fillDevice(device *os.File, size int64, write func(sitebackup.View) error) error {
	sectorBytes, err := blockdev.SectorBytes(device)
	if err != nil {
		return err
	}
	return write(sitebackup.View{Path: device.Name(), Block: true, Bytes: size, SectorBytes: sectorBytes})
}

func fillFileSystem(device, path, fsType string, write func(sitebackup.View) error) (err error) {
	if err := mount(device, path, fsType, 0, filesystem.Options(fsType)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unmount(path)) }()
	root, err := os.Open(path)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := os.RemoveAll(filepath.Join(path, "lost+found")); err != nil {
		return err
	}
	if err := write(sitebackup.View{Path: path}); err != nil {
		return err
	}
	return os.NewSyscallError("flush the restored files", unix.Syncfs(int(root.Fd())))
}
