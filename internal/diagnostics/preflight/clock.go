package preflight

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// maxClockOffset is how far a host's clock may be from the cluster's. Both clocks decide whether certificates and tokens
// are valid.
const maxClockOffset = time.Minute

// Clock warns if the kernel reports that no time service synchronizes the clock.
func Clock() Result {
	var state unix.Timex // without modes, adjtimex only reads
	_, err := unix.Adjtimex(&state)
	// timedatectl uses the same test: the kernel raises the maximum error to 16 s when nothing adjusts the clock.
	return clockResult(time.Now(), err == nil && state.Maxerror < 16_000_000)
}

func clockResult(now time.Time, synchronized bool) Result {
	const check = "clock"
	message := "the time is " + now.UTC().Format(time.RFC3339)
	if !synchronized {
		return Warn(check, message+", and the clock is not synchronized", "check the time with timedatectl; a host without a time source follows the peers through chrony")
	}
	return Pass(check, message+", and the clock is synchronized")
}

// ClockOffset compares this host's time with the time that server reported at the same moment.
func ClockOffset(local, remote time.Time, server string) Result {
	const check = "clock-offset"
	offset := local.Sub(remote)
	if offset.Abs() <= maxClockOffset {
		return Pass(check, fmt.Sprintf("the clock differs from that of %s by %v", server, offset.Abs().Truncate(time.Second)))
	}
	direction := "ahead of"
	if offset < 0 {
		direction = "behind"
	}
	return Fail(check, fmt.Sprintf("the clock of this host is %v %s that of %s (%s here, %s there)",
		offset.Abs().Round(time.Second), direction, server, local.UTC().Format(time.RFC3339), remote.UTC().Format(time.RFC3339)),
		"join with --set-clock to take the cluster's time, or correct the wrong clock with timedatectl")
}
