package blockdevice

import (
	"errors"
	"io"
	"testing"

	"golang.org/x/sys/unix"
)

// shortDevice returns 64 KiB of zeros, as at the start of btrfs, and then an error.
type shortDevice struct{ err error }

func (d shortDevice) ReadAt([]byte, int64) (int, error) { return 64 << 10, d.err }

func TestDescribeStart_PartlyUnreadableDeviceIsNotEmpty(t *testing.T) {
	for readErr, want := range map[error]error{unix.EIO: unix.EIO, io.EOF: nil} {
		if _, err := describeStart(shortDevice{readErr}, "disk"); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
