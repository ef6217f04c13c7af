package alive

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// roundTimer is a timer of the kernel. The rounds are most of an idle node's wake-ups, and a time.Timer would cost more
// than twice the CPU time, because it also wakes the runtime's monitor thread and often needs two waits of the poller.
type roundTimer struct {
	fd   int
	file *os.File // owns fd
}

func newRoundTimer() (*roundTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create the timer for pings: %w", err)
	}
	return &roundTimer{fd: fd, file: os.NewFile(uintptr(fd), "timer for pings")}, nil
}

// sleep waits for a positive duration. It returns an error if interrupt is or has been called.
func (t *roundTimer) sleep(d time.Duration) error {
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(d.Nanoseconds())}, nil); err != nil {
		return fmt.Errorf("set the timer for pings: %w", err)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

// interrupt may be called concurrently with the other methods.
func (t *roundTimer) interrupt() { _ = t.file.SetReadDeadline(time.Unix(1, 0)) } // It fails only after close.

func (t *roundTimer) close() { t.file.Close() }
