package images

import (
	"encoding/binary"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// trim has a mounted file system tell its device which blocks it does not use, as fstrim does. The error is
// EOPNOTSUPP if the device does not support discard.
func trim(d *os.File) error {
	const request = 0xc0185879                                      // FITRIM
	all := binary.NativeEndian.AppendUint64(make([]byte, 8), 1<<62) // from 0, so many bytes, in pieces of any size
	all = append(all, make([]byte, 8)...)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.Fd(), request, uintptr(unsafe.Pointer(&all[0]))); errno != 0 {
		return fmt.Errorf("trim %s: %w", d.Name(), errno)
	}
	return nil
}
