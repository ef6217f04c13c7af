package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestStatus_RedactsEveryMessage(t *testing.T) {
	const secret = "planted-value"
	const message = "the driver rejected " + secret
	original := peer.Status{
		Waiting: message, NodesError: message, Problems: []string{message},
		Health:      health.FromMessages(health.LeaderTaskFailing, "", message),
		Duties:      []peer.DutyStatus{{Message: message, LastError: message}},
		Nodes:       []peer.NodeStatus{{Short: map[string]string{"DiskPressure": message}}},
		Supply:      &peer.SupplyStatus{Worries: []string{message}},
		Encryption:  &peer.EncryptionStatus{Problem: message},
		Security:    &peer.SecurityStatus{Pending: []string{message}, Blocked: []string{message}},
		Operations:  []peer.Operation{{Progress: message}},
		Authorities: peer.AuthoritiesStatus{Problem: message},
	}
	const backups = `{
		"snapshots": [{"error": %[1]q, "check": {"error": %[1]q}}],
		"backup": {"backup": {"error": %[1]q, "problems": [%[1]q]}, "verify": {"error": %[1]q, "problems": [%[1]q]},
			"volumes": [{"reason": %[1]q}], "restores": [{"error": %[1]q}]}
	}`
	if err := json.Unmarshal(fmt.Appendf(nil, backups, message), &original); err != nil {
		t.Fatal(err)
	}
	for _, readErr := range []error{nil, errors.New("the KMS plugin is down")} {
		server := Server{
			Status: func(context.Context) peer.Status { return original },
			Redactor: func(context.Context) (*redact.Redactor, error) {
				redactor := redact.New()
				if readErr == nil {
					redactor.Add(secret)
				}
				return redactor, readErr
			},
		}
		status, err := server.status(t.Context(), hostapi.None{})
		if err != nil {
			t.Fatal(err)
		}
		got, err := json.Marshal(status)
		if err != nil || strings.Contains(string(got), secret) || strings.Contains(string(got), "the driver rejected") != (readErr == nil) {
			t.Errorf("with the error %v: got %s, %v, want no secret, and the messages only if all secrets are known", readErr, got, err)
		}
	}
	if original.Health[0].Message != message {
		t.Errorf("got %q in the peer's own status, want it unchanged", original.Health[0].Message)
	}
}
