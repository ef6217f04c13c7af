package enroll

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
)

// A restore or recovery during an election would start a second cluster beside a healthy one.
func TestAwaitLeader_WaitsForElection(t *testing.T) {
	for name, c := range map[string]struct {
		timeout, after time.Duration // the election timeout, and the time until a leader is known
		want           string
	}{
		"a leader":                {750 * time.Millisecond, 0, "host2"},
		"an election":             {750 * time.Millisecond, 5 * time.Second, "host2"},
		"a long election timeout": {5 * time.Second, 25 * time.Second, "host2"},
		"quorum lost":             {750 * time.Millisecond, time.Hour, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, asked := time.Now(), 0
				got := awaitLeader(t.Context(), electionTime(peer.Config{ElectionTimeout: peer.Duration(c.timeout)}), io.Discard, func(context.Context) (string, error) {
					if asked++; asked == 2 {
						return "", errors.New("context deadline exceeded")
					}
					if time.Since(began) < c.after {
						return "", nil
					}
					return "host2", nil
				})
				if got != c.want {
					t.Errorf("got leader %q, want %q", got, c.want)
				}
				if took := time.Since(began); c.want == "" && took != 20*time.Second || c.want != "" && took != c.after {
					t.Errorf("took %v, want the length of the election, or 20s without a leader", took)
				}
			})
		})
	}
}
