package enroll

import (
	"context"
	"os/exec"
	"strings"
)

// LastError returns the error with which controld last exited. It returns "" if the service was stopped deliberately or
// the error cannot be found.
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
	// _SYSTEMD_UNIT selects the daemon's own output, without systemd's messages about the unit.
	b, err := exec.CommandContext(ctx, "journalctl", "_SYSTEMD_UNIT="+unit, "-b", "-p", "err", "-n", "20", "-o", "cat", "-q", "--no-pager").Output()
	if err != nil {
		return ""
	}
	return exitMessage(string(b))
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

// exitMessage extracts the last error that controld printed on exit, which may span several lines.
func exitMessage(log string) string {
	const prefix = "controld: "
	i := strings.LastIndex("\n"+log, "\n"+prefix)
	if i < 0 {
		return ""
	}
	return strings.TrimSpace(log[i+len(prefix):])
}
