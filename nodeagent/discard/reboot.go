package discard

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// initialPIDNamespace has the same inode number on every kernel.
	initialPIDNamespace = "pid:[4026531836]"
	sysrqTrigger        = "/proc/sysrq-trigger"
	powerOffTimeout     = 15 * time.Second
)

// Reboot resets the host at once, without writing any cache. In a container it ends only the container. It returns only
// if it has failed.
func Reboot() error { return endBoot(false) }

// PowerOff is like Reboot, but switches the host off. If that waits for a blocked disk, it resets the host instead.
func PowerOff() error { return endBoot(true) }

func endBoot(powerOff bool) error {
	namespace, err := os.Readlink("/proc/self/ns/pid")
	if err != nil {
		return fmt.Errorf("find out whether this host is a container: %w", err)
	}
	if namespace == initialPIDNamespace {
		if exists("/run/systemd/container") || exists("/run/.containerenv") || exists("/.dockerenv") {
			return errors.New("noded runs in a container that has no PID namespace of its own")
		}
		if powerOff && os.WriteFile(sysrqTrigger, []byte("o"), 0) == nil {
			time.Sleep(powerOffTimeout) // The kernel powers off in the background.
		}
		// reboot(2) is the second choice, because it waits for every disk to flush its cache.
		err = os.WriteFile(sysrqTrigger, []byte("b"), 0)
	}
	command := unix.LINUX_REBOOT_CMD_RESTART
	if powerOff {
		command = unix.LINUX_REBOOT_CMD_POWER_OFF
	}
	// In any other PID namespace, this kills the init process of that namespace.
	return errors.Join(err, unix.Reboot(command))
}
