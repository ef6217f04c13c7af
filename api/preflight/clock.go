package preflight

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
)

// Clock warns if the kernel reports that no time service synchronizes the clock.
func Clock() health.Result {
	var state unix.Timex // without modes, adjtimex only reads
	_, err := unix.Adjtimex(&state)
	// timedatectl uses the same test: the kernel raises the maximum error to 16 s when nothing adjusts the clock.
	return clockResult(time.Now(), err == nil && state.Maxerror < 16_000_000)
}

func clockResult(now time.Time, synchronized bool) health.Result {
	message := "the time is " + now.UTC().Format(time.RFC3339)
	if !synchronized {
		return health.CheckClock.Warn(message+", and the clock is not synchronized", "check the time with timedatectl; a host without a time source follows the peers through chrony")
	}
	return health.CheckClock.Pass(message + ", and the clock is synchronized")
}

// ClockOffset compares this host's time with the time that server reported at the same moment.
func ClockOffset(local, remote time.Time, server string) health.Result {
	offset := local.Sub(remote)
	if offset.Abs() <= health.MaxJoinClockOffset {
		return health.CheckClockOffset.Pass(fmt.Sprintf("the clock differs from that of %s by %v", server, offset.Abs().Truncate(time.Second)))
	}
	return health.CheckClockOffset.Fail(fmt.Sprintf("the clock of this host is %s that of %s (%s here, %s there)",
		DescribeOffset(offset), server, local.UTC().Format(time.RFC3339), remote.UTC().Format(time.RFC3339)),
		"join with --set-clock to take the cluster's time, or correct the wrong clock with timedatectl")
}

// DescribeOffset returns a text such as "5s ahead of" or "5s behind".
func DescribeOffset(offset time.Duration) string {
	if offset < 0 {
		return offset.Abs().Round(time.Second).String() + " behind"
	}
	return offset.Round(time.Second).String() + " ahead of"
}
