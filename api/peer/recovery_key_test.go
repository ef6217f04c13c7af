package peer

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/security"
)

func TestWarnings_HardenedClusterNeedsRecoveryKey(t *testing.T) {
	for profile, want := range map[security.Profile]int{security.Legacy: 0, security.Standard: 1} {
		status := Status{Ready: true, Security: &SecurityStatus{Settings: security.Settings{Profile: profile}}}
		if got := health.Problems(status.certificateWarnings(time.Now())); len(got) != want {
			t.Errorf("profile %q: got the problems %v, want %d", profile, got, want)
		}
	}
}
