//go:build cluster

package e2e

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
)

// This test enters no stage, because other tests break pods and pools on purpose. test/suites/doctor injects the faults.
func TestDoctor_HealthyFleet(t *testing.T) {
	whole(t)
	var out string
	eventually(t, time.Minute, "the cluster has recovered from earlier tests, and doctor exits with 0", func() (err error) {
		out, err = tryIn(2, "controld doctor -o json")
		return err
	})
	var report doctor.Report
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Findings) > 0 || len(report.Checks) != len(health.PhaseDoctor.Checks()) {
		t.Fatalf("got the error %v and\n%s\nwant all checks and no findings", err, out)
	}
	withoutTargets := []health.Check{health.CheckUpstreamDNS, health.CheckLoadBalancers, health.CheckImagePull, health.CheckWebhooks, health.CheckAggregatedAPIs}
	for _, check := range report.Checks {
		if passed := check.Passed > 0 && check.Skipped == 0; !passed && (!slices.Contains(withoutTargets, check.Name) || len(check.Skips) == 0) {
			t.Errorf("got %+v, want the check to pass, or to say that it has no target", check)
		}
	}
	for host := 1; host <= 3; host++ {
		if left := in(t, host, "grep -rl tripod-doctor /run/tripod-cni || true; find /var/lib/noded/disks -ignore_readdir_race -name '*tripod-doctor*'"); left != "" {
			t.Errorf("host %d: got the leftover files %s, want none", host, left)
		}
	}
}
