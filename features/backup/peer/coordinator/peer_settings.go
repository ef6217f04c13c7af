package coordinator

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const peerSettingsTimeout = 2 * time.Second

// checkDestinations compares this peer's destination with those of the others, because any of them can become the leader.
// Only the legacy profile needs that, because it shares no setting with credentials. Other checks report the unreachable peers.
func (s Site) checkDestinations(ctx context.Context, status *peer.Status) []health.Warning {
	if s.Security().Hardened() {
		return nil
	}
	others := map[string]hostapi.Target{}
	for _, member := range s.Raft.Members() {
		isReachable := slices.ContainsFunc(status.Peers, func(p peer.PeerStatus) bool { return p.ID == member.ID.String() && p.Reachable })
		if member.ID != s.Raft.ID() && isReachable && len(member.APIURLs) > 0 {
			others[member.Name] = hostapi.Endpoint{Client: s.Hosts.Peers, URL: member.APIURLs[0]}
		}
	}
	own := peerDestination{peer: s.Identity.Name, destination: settings(s.CurrentConfig).destination()}
	differences, unchecked := compareDestinations(ctx, own, others)
	return append(feature.AddProblems(status, differences), unchecked...)
}

// compareDestinations takes the other peers by name.
func compareDestinations(ctx context.Context, own peerDestination, others map[string]hostapi.Target) (differences, unchecked []health.Warning) {
	ctx, cancel := context.WithTimeout(ctx, peerSettingsTimeout)
	defer cancel()
	type answer struct {
		peerDestination
		err error
	}
	ask := func(name string) answer {
		status, err := hostapi.Call(ctx, others[name], sitebackup.StatusRoute, hostapi.None{})
		return answer{peerDestination{peer: name, destination: status.Destination}, err}
	}
	destinations := []peerDestination{own}
	for _, a := range health.Map(slices.Sorted(maps.Keys(others)), ask) {
		switch {
		case a.err != nil:
			unchecked = append(unchecked, feature.Unchecked(a.peer, "the backup destination of peer "+a.peer, a.err))
		default:
			destinations = append(destinations, a.peerDestination)
		}
	}
	return destinationWarnings(destinations), unchecked
}

type peerDestination struct{ peer, destination string }

// isConfigured is false for the empty destination too, which 0.2.0 reports if it has none.
func (d peerDestination) isConfigured() bool {
	return d.destination != "" && d.destination != sitebackup.OnSite
}

func destinationWarnings(all []peerDestination) (warnings []health.Warning) {
	i := slices.IndexFunc(all, peerDestination.isConfigured)
	if i < 0 {
		return nil
	}
	const nextStep = "Run `controld harden`, so that the peers share the destination and its credentials. " +
		"Until then, write the same destination in controld.yaml on every peer, and run `systemctl reload controld` there."
	for _, d := range all {
		var w health.Warning
		switch {
		case d.destination == all[i].destination:
			continue
		case !d.isConfigured():
			w = health.Newf(health.BackupFailing, d.peer, "peer %s has no backup destination, so no backups reach that of the others while it leads", d.peer)
		default:
			w = health.Newf(health.BackupFailing, d.peer, "peer %s backs up to %s, but peer %s to %s", d.peer, d.destination, all[i].peer, all[i].destination)
		}
		warnings = append(warnings, w.WithSubject("destination").WithNextStep(nextStep))
	}
	return warnings
}
