package watchdog

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// device is an open watchdog. The interface is described in the kernel's Documentation/watchdog/watchdog-api.rst.
type device interface {
	// feed restarts the countdown with a timeout in seconds.
	feed(seconds int) error
	// stop ends the countdown and closes the device.
	stop() error
}

type kernelDevice struct{ fd, seconds int }

// openDevice starts the watchdog's countdown, and returns the driver's name for it.
func openDevice(path string) (device, string, error) {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, "", err
	}
	info, err := unix.IoctlGetWatchdogInfo(fd)
	if err != nil {
		return nil, "", errors.Join(fmt.Errorf("it is not a watchdog: %w", err), unix.Close(fd))
	}
	d := &kernelDevice{fd: fd}
	if info.Options&unix.WDIOF_MAGICCLOSE == 0 {
		return nil, "", errors.Join(errors.New("it would stop if the agent crashed"), d.stop())
	}
	return d, unix.ByteSliceToString(info.Identity[:]), nil
}

func (d *kernelDevice) feed(seconds int) error {
	if seconds != d.seconds {
		d.seconds = 0
		actual := int32(seconds) // The driver writes back the timeout that the hardware supports.
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(d.fd), unix.WDIOC_SETTIMEOUT, uintptr(unsafe.Pointer(&actual))); errno != 0 {
			return fmt.Errorf("set a timeout of %d seconds: %w", seconds, errno)
		}
		if int(actual) != seconds {
			return fmt.Errorf("it changed a timeout of %d seconds to %d", seconds, actual)
		}
		d.seconds = seconds
	}
	return unix.IoctlWatchdogKeepalive(d.fd)
}

func (d *kernelDevice) stop() error {
	_, err := unix.Write(d.fd, []byte("V")) // Without this character, the countdown continues after the close.
	return errors.Join(err, unix.Close(d.fd))
}
