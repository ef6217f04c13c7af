package peer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/applications"
)

// Warnings returns the problems of the applications that need an operator's attention.
func (m *Manager) Warnings(ctx context.Context, peers []peer.PeerStatus) (warnings []health.Warning) {
	if !m.Readiness.Ready() {
		return nil
	}
	unreachable := func(name string) bool { // The status reports such a peer already.
		return slices.ContainsFunc(peers, func(p peer.PeerStatus) bool { return p.Name == name && !p.Reachable })
	}
	all, unanswered, err := m.StatusOnAllPeers(ctx, unreachable)
	if err != nil {
		return append(warnings, feature.Unchecked("", "the applications", err))
	}
	for _, name := range slices.Sorted(maps.Keys(unanswered)) {
		warnings = append(warnings, feature.Unchecked(name, "the applications directory of peer "+name, unanswered[name]))
	}
	return append(warnings, applicationWarnings(m.Identity.Name, all)...)
}

// applicationWarnings returns the warnings for the applications as a peer sees them.
func applicationWarnings(peerName string, all []applications.Status) (warnings []health.Warning) {
	for _, a := range all {
		if first, _, _ := strings.Cut(a.Problem, "\n"); a.State == applications.Failing || a.State == applications.Broken {
			host := ""
			if a.State == applications.Broken {
				host = cmp.Or(a.BrokenOn, peerName)
			}
			// The package diagnostics/remote relies on this format to hide the error from API users.
			warnings = append(warnings, health.Newf(health.ApplicationFailing, host, "application %s is %s (%s): see `controld applications`", a.Name, a.State, first).WithSubject(a.Name))
		}
		for _, object := range a.DegradedObjects {
			warnings = append(warnings, health.Newf(health.ApplicationFailing, "",
				"%s of application %s is missing or cannot create pods: see `controld applications`", object, a.Name).WithSubject(object))
		}
		for _, job := range a.FailedJobs {
			warnings = append(warnings, health.Newf(health.ApplicationFailing, "", "Job %s of application %s has failed: see `controld applications`", job, a.Name).WithSubject(job))
		}
	}
	return warnings
}
