package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

func TestWhy_RedactsFreeText(t *testing.T) {
	const secret, known = "planted-value", "a ready pod"
	const message = "its last warning is Unhealthy: the probe printed " + secret
	for _, readErr := range []error{nil, errors.New("the KMS plugin is down")} {
		server := Server{
			Why: func(context.Context, peer.WhyQuery) (peer.Why, error) {
				return peer.Why{Waits: []peer.WhyWait{{For: known}, {For: message}}, Explanation: []string{message}}, nil
			},
			Redactor: func(context.Context) (*redact.Redactor, error) {
				redactor := redact.New()
				redactor.Add(secret)
				return redactor, readErr
			},
		}
		why, err := server.why(t.Context(), peer.WhyQuery{})
		got := fmt.Sprint(why)
		if err != nil || strings.Contains(got, secret) || !strings.Contains(got, known) || strings.Contains(got, "the probe printed") != (readErr == nil) {
			t.Errorf("with the error %v: got %s, %v, want no secret, and free text only if all secrets are known", readErr, got, err)
		}
	}
}
