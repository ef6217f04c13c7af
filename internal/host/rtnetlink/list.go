package rtnetlink

import (
	"errors"

	"github.com/vishvananda/netlink"
)

// maxDumpAttempts limits the retries, because constant pod churn can interrupt every dump.
const maxDumpAttempts = 10

// List calls f and retries while it returns netlink.ErrDumpInterrupted, which means that entries may be missing or
// duplicated. The result of the last attempt is returned without that error, so callers must tolerate stale entries.
// Other errors are returned unchanged.
func List[T any](f func() (T, error)) (T, error) {
	for try := 1; ; try++ {
		v, err := f()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			return v, err
		}
		if try == maxDumpAttempts {
			return v, nil
		}
	}
}
