package plane

import (
	"fmt"
	"testing"

	schedulerv1 "k8s.io/kube-scheduler/config/v1"
)

// PairOptions are the settings of Pair.
type PairOptions struct {
	// FeatureGates are turned on in both API servers and in both sides' controllers.
	FeatureGates []string
	// Extenders returns the scheduler extenders of Tripod, or else of upstream.
	Extenders func(ours bool) []schedulerv1.Extender
	// Overlay, if set, is a file for the flag -overlay of go build, with which Tripod is built.
	Overlay string
}

// Pair starts Tripod and upstream's control plane with one host each. They run at the same time.
func Pair(t testing.TB, options PairOptions) (ours, upstream *Plane) {
	t.Helper()
	daemon := controld
	if options.Overlay != "" {
		daemon = program{name: "controld-overlay", pkg: controld.pkg, overlay: options.Overlay}
		must(t, daemon.build())
	}
	gates := map[string]bool{}
	var gateFlags []string
	for _, gate := range options.FeatureGates {
		gates[gate] = true
		gateFlags = append(gateFlags, fmt.Sprintf("--feature-gates=%s=true", gate))
	}
	files := &host{dir: t.TempDir(), extenders: options.Extenders(true)}
	ours = startTripod(t, daemon, "ours", 1, defaultSecurityProfile(), map[string]any{
		"featureGates": gates, "schedulerConfig": files.schedulerConfig(t, "default-scheduler", false),
	})

	upstream, _ = prepare(t, matchedUpstream, 1)
	upstream.hosts[0].extenders = options.Extenders(false)
	managerFlags := append([]string{"--node-monitor-grace-period=" + silence.String(), "--leader-elect=false"}, gateFlags...)
	return ours, upstream.runUpstream(t, managerFlags, gateFlags...)
}
