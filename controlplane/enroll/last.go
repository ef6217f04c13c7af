package enroll

import (
	"context"
	"os/exec"
	"strings"
)

// LastError is why the service ended last, if systemd would have it run: "" where it was stopped, or nobody knows.
func LastError(ctx context.Context) string {
	s, err := openService(ctx)
	if err != nil {
		return ""
	}
	defer s.close()
	p, err := s.conn.GetUnitPropertyContext(ctx, unit, "ActiveState")
	if err != nil || p.Value.Value() == "inactive" {
		return ""
	}
	// By the daemon itself: systemd's own lines about the unit have another field.
	b, err := exec.CommandContext(ctx, "journalctl", "_SYSTEMD_UNIT="+unit, "-b", "-p", "err", "-n", "20", "-o", "cat", "-q", "--no-pager").Output()
	if err != nil {
		return ""
	}
	return ending(string(b))
}

// Stopping reports whether systemd has asked controld to stop and is waiting for its process to end.
func Stopping(ctx context.Context) bool {
	s, err := openService(ctx)
	if err != nil {
		return false
	}
	defer s.close()
	p, err := s.conn.GetUnitPropertyContext(ctx, unit, "SubState")
	return err == nil && p.Value.Value() == "stop-sigterm"
}

// ending is what the program printed at its end, which may have several lines.
func ending(log string) string {
	const begin = "controld: "
	i := strings.LastIndex("\n"+log, "\n"+begin)
	if i < 0 {
		return ""
	}
	return strings.TrimSpace(log[i+len(begin):])
}
