package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/feature"
	"github.com/tripod-cluster/tripod/controlplane/internal/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
)

// checkDestinations compares this peer's destination with those of the others, because any of them can become the leader.
// Other checks report the peers that do not answer.
func (s Site) checkDestinations(own string) feature.Check {
	return func(ctx context.Context, status *peer.Status) []health.Warning {
		others := slices.DeleteFunc(hostclient.Peers(s.Raft.Members(), s.Raft.ID(), s.Config.APIPort), func(host hostclient.Host) bool {
			return host.Self || !slices.ContainsFunc(status.Peers, func(p peer.PeerStatus) bool { return p.ID == host.ID && p.Reachable })
		})
		ask := func(ctx context.Context, host hostclient.Host) (sitebackup.Status, error) {
			return hostapi.Call(ctx, s.Hosts.Target(host), sitebackup.StatusRoute, hostapi.None{})
		}
		destinations := []peerDestination{{peer: s.Identity.Name, destination: own}}
		for _, r := range hostclient.FanOut(ctx, others, hostclient.Limits{Concurrency: 8, Timeout: time.Second}, ask) {
			if r.Err == nil {
				destinations = append(destinations, peerDestination{peer: r.Host.Name, destination: r.Value.Destination})
			}
		}
		return feature.AddProblems(status, destinationWarnings(destinations))
	}
}

// peerDestination has an empty destination for a peer that has none.
type peerDestination struct{ peer, destination string }

func destinationWarnings(all []peerDestination) (warnings []health.Warning) {
	i := slices.IndexFunc(all, func(d peerDestination) bool { return d.destination != "" })
	if i < 0 {
		return nil
	}
	const nextStep = "Put the same backup settings into controld.yaml on every peer, and restart controld where you changed them."
	for _, d := range all {
		var w health.Warning
		switch d.destination {
		case all[i].destination:
			continue
		case "":
			w = health.Newf(health.BackupFailing, d.peer, "peer %s has no backup destination, so no backups are made while it leads", d.peer)
		default:
			w = health.Newf(health.BackupFailing, d.peer, "peer %s backs up to %s, but peer %s to %s", d.peer, d.destination, all[i].peer, all[i].destination)
		}
		warnings = append(warnings, w.WithSubject("destination").WithNextStep(nextStep))
	}
	return warnings
}
