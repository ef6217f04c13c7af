package images

import (
	"encoding/binary"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// trim discards the unused blocks of a mounted file system, as fstrim does. The error is EOPNOTSUPP if the device does
// not support discard.
func trim(d *os.File) error {
	const request = 0xc0185879                                      // FITRIM
	all := binary.NativeEndian.AppendUint64(make([]byte, 8), 1<<62) // struct fstrim_range: start 0, a huge length, no minimum extent
	all = append(all, make([]byte, 8)...)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.Fd(), request, uintptr(unsafe.Pointer(&all[0]))); errno != 0 {
		return fmt.Errorf("trim %s: %w", d.Name(), errno)
	}
	return nil
}
