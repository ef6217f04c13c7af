package channel

import (
	"context"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/syslog"
)

// sendSyslog sends one line for a message, so that a server's rules see it once.
func sendSyslog(ctx context.Context, c peer.SyslogConfig, sender string, m notify.Message) error {
	server, err := syslog.ParseServer(c.Server)
	if err != nil {
		return err
	}
	roots, err := readRoots(c.CAFile)
	if err != nil {
		return err
	}
	parts := []string{m.Title()}
	for _, w := range m.Warnings {
		parts = append(parts, m.Describe(w)[1:]...)
	}
	line := syslog.Message{
		Time: m.Time, Severity: severityOf(m), Host: sender, Program: "tripod", ID: string(m.Kind),
		Text: strings.Join(append(parts, m.Footer()...), " | "),
	}
	conn, err := server.Dial(ctx, roots)
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Send(line)
}

func severityOf(m notify.Message) syslog.Severity {
	switch {
	case m.Kind != notify.Began:
		return syslog.Notice
	case m.Warnings[0].Severity == health.SeverityCritical:
		return syslog.Critical
	}
	return syslog.Warning
}
