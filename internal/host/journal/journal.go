// Package journal provides the daemons' logger for the systemd journal. It gives each line a syslog priority and
// suppresses repeated warnings and errors.
package journal

import (
	"bytes"
	"io"
	"log/slog"
	"os"
)

// New returns a logger that writes records at or above level to standard error.
func New(level slog.Leveler) *slog.Logger {
	out, priority := io.Writer(os.Stderr), isJournalStream(os.Stderr)
	if priority {
		out = priorityWriter{out}
	}
	return slog.New(Deduplicate(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		switch {
		case len(groups) > 0:
		case priority && a.Key == slog.TimeKey:
			return slog.Attr{} // The journal adds its own timestamp.
		case a.Key == "error": // Use the same key as the Kubernetes libraries.
			a.Key = "err"
		}
		return a
	}})))
}

// priorityWriter prefixes each line with its syslog priority, as described in sd-daemon(3), so that journalctl -p
// works. It expects one line per Write, from a slog.TextHandler that omits the time.
type priorityWriter struct{ io.Writer }

var priorities = []struct{ level, prefix string }{{"level=ERROR", "<3>"}, {"level=WARN", "<4>"}, {"level=INFO", "<6>"}, {"level=DEBUG", "<7>"}}

func (w priorityWriter) Write(line []byte) (int, error) {
	for _, p := range priorities {
		if bytes.HasPrefix(line, []byte(p.level)) {
			if _, err := w.Writer.Write(append([]byte(p.prefix), line...)); err != nil {
				return 0, err
			}
			return len(line), nil
		}
	}
	return w.Writer.Write(line)
}
