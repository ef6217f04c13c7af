package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
)

// The status warns well before a certificate or CA expires, and names the command to run.
func TestStatus_CertificateWarnings(t *testing.T) {
	now := time.Now()
	day := 24 * time.Hour
	for _, c := range []struct {
		name                  string
		certs, ca             time.Duration // remaining validity
		recovery              int
		problem               string
		wantWarning, wantHint string
	}{
		{"healthy", 200 * day, 5 * 365 * day, 1, "", "", ""},
		{"peer certificate expires soon", 13 * day, 5 * 365 * day, 1, "", "journalctl -u controld", ""},
		{"CAs expire within a year", 200 * day, 360 * day, 1, "", "controld certificates rotate", ""},
		{"a missing recovery key is only a hint", 200 * day, 5 * 365 * day, 0, "", "", "controld recovery-key"},
		{"unreadable sealed document", 200 * day, 5 * 365 * day, 0, "it is damaged", "it is damaged", ""},
	} {
		st := peer.Status{Ready: true, Leader: "host1", CertificatesExpire: now.Add(c.certs), Authorities: peer.AuthoritiesStatus{Generation: 1, Ends: now.Add(c.ca), RecoveryKeys: c.recovery, Problem: c.problem}}
		st = withWarnings(st)
		var got string
		if err := inspect.StatusError(st); err != nil {
			got = err.Error()
		}
		if c.wantWarning == "" && got != "" || !strings.Contains(got, c.wantWarning) {
			t.Errorf("%s: got warnings %q, want %q", c.name, got, c.wantWarning)
		}
		var out strings.Builder
		inspect.PrintAdvice(&out, "", st.Health, health.RecoveryKeyMissing)
		if c.wantHint == "" && out.Len() > 0 || !strings.Contains(out.String(), c.wantHint) {
			t.Errorf("%s: got hint %q, want %q", c.name, out.String(), c.wantHint)
		}
	}
}
