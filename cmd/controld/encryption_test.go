package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

func TestAwaitRewrite(t *testing.T) {
	keys := []securityapi.EncryptionKey{{Name: "new"}}
	for name, c := range map[string]struct {
		answers   []*securityapi.SecretEncryption // nil: controld is not running
		timeout   time.Duration
		want      string
		wantError bool
	}{
		"restart": {[]*securityapi.SecretEncryption{{Keys: keys, Pending: 2}, nil, {Keys: keys}}, time.Hour, "2 left\nAll Secrets are encrypted with the key new.", false},
		"problem": {[]*securityapi.SecretEncryption{{Keys: keys, Problem: "unreadable"}}, time.Hour, "unreadable", true},
		"stalled": {[]*securityapi.SecretEncryption{{Keys: keys, Pending: 2}}, time.Millisecond, "no progress", true},
	} {
		var out strings.Builder
		calls := 0
		err := awaitRewrite(t.Context(), &out, func(context.Context) (securityapi.SecretEncryption, error) {
			calls++
			if answer := c.answers[min(calls, len(c.answers))-1]; answer != nil {
				return *answer, nil
			}
			return securityapi.SecretEncryption{}, peer.ErrNotRunning
		}, time.Millisecond, c.timeout)
		if got := fmt.Sprint(out.String(), err); (err != nil) != c.wantError || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q and failure=%v", name, got, c.want, c.wantError)
		}
	}
}
