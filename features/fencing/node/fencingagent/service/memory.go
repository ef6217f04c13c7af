package service

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// LockProgram loads the whole program and keeps it in memory. Otherwise a renewal could wait for the disk under memory
// pressure, and code that first runs at an expiry could wait for a root disk that the packet filter blocks.
func LockProgram() error {
	// Without MCL_ONFAULT, this would also allocate the unused parts of the heap.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_ONFAULT); err != nil {
		return err
	}
	mappings, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(mappings)) {
		var start, end, offset, inode uintptr
		var permissions, device string
		if _, err := fmt.Sscanf(line, "%x-%x %s %x %s %d", &start, &end, &permissions, &offset, &device, &inode); err != nil {
			return fmt.Errorf("parse the mapping %q: %w", line, err)
		}
		if inode == 0 || permissions[0] != 'r' {
			continue
		}
		if _, _, errno := unix.Syscall(unix.SYS_MLOCK, start, end-start, 0); errno != 0 {
			return fmt.Errorf("lock the mapping %q: %w", line, errno)
		}
	}
	return nil
}
