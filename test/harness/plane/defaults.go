package plane

import (
	"maps"
	"sync"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// The control planes in this file keep the default grace period for nodes, so their nodes must send heartbeats.

func defaultKeys(more map[string]any) map[string]any {
	keys := map[string]any{"nodeMonitorGracePeriod": nil}
	maps.Copy(keys, more)
	return keys
}

// OursWithDefaults starts Tripod with default settings, except for the given keys of controld.yaml. If
// TRIPOD_BENCH_PROFILES is set, it has the legacy security profile.
func OursWithDefaults(t testing.TB, peers int, more map[string]any) *Plane {
	t.Helper()
	return startTripod(t, controld, "ours", peers, defaultSecurityProfile(), defaultKeys(more))
}

// UpstreamWithDefaults starts the upstream control plane, and restarts its controllers when they exit. Measure it with
// Usage, which is safe during such a restart.
func UpstreamWithDefaults(t testing.TB, peers int) *Plane {
	t.Helper()
	p := startUpstream(t, peers)
	var supervisor sync.WaitGroup
	t.Cleanup(supervisor.Wait)
	supervisor.Go(func() { wait.Until(p.restartControllers, time.Second, t.Context().Done()) })
	return p
}
