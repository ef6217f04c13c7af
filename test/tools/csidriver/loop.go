package csidriver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// loopDevices returns the loop devices on a file.
func loopDevices(file string) ([]string, error) {
	all, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		return nil, err
	}
	var out []string
	for _, p := range all {
		if b, err := os.ReadFile(p); err == nil && strings.TrimSpace(string(b)) == file {
			out = append(out, "/dev/"+strings.Split(p, "/")[3])
		}
	}
	return out, nil
}

// ensureLoopDevice returns the loop device on a file, and makes one if there is none.
func ensureLoopDevice(file string) (string, error) {
	have, err := loopDevices(file)
	if err != nil || len(have) > 0 {
		return strings.Join(have, ""), err
	}
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer control.Close()
	for range 100 {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return "", fmt.Errorf("get a free loop device: %w", err)
		}
		path := fmt.Sprintf("/dev/loop%d", n)
		if err := unix.Mknod(path, unix.S_IFBLK|0o600, int(unix.Mkdev(7, uint32(n)))); err != nil && !errors.Is(err, unix.EEXIST) {
			return "", err
		}
		l, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return "", err
		}
		err = unix.IoctlSetInt(int(l.Fd()), unix.LOOP_SET_FD, int(f.Fd()))
		l.Close()
		if err == nil {
			return path, nil
		}
		if !errors.Is(err, unix.EBUSY) { // EBUSY means that another process took the device first
			return "", fmt.Errorf("%s on %s: %w", path, file, err)
		}
	}
	return "", errors.New("no loop device is free")
}

func ioctlLoopDevices(file string, request uint) error {
	have, err := loopDevices(file)
	if err != nil {
		return err
	}
	for _, path := range have {
		l, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		err = unix.IoctlSetInt(int(l.Fd()), request, 0)
		l.Close()
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

func detachLoopDevices(file string) error { return ioctlLoopDevices(file, unix.LOOP_CLR_FD) }

func resizeLoopDevices(file string) error { return ioctlLoopDevices(file, unix.LOOP_SET_CAPACITY) }

// loopDeviceMounts returns the mounts of a file's loop devices.
func loopDeviceMounts(file string) ([]string, error) {
	have, err := loopDevices(file)
	if err != nil || len(have) == 0 {
		return nil, err
	}
	infos, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, m := range infos {
		for _, l := range have {
			if strings.HasSuffix(m.Root, "/"+filepath.Base(l)) {
				out = append(out, m.Mountpoint)
			}
		}
	}
	return out, nil
}
