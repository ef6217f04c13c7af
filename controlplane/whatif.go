package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/whatif"
	"github.com/tripod-cluster/tripod/internal/whatif/report"
)

// The routes on which the leader answers `controld whatif` and `controld status` for the other peers.
const (
	whatifPath         = "/tripod/v1/whatif"
	whatifWarningsPath = "/tripod/v1/whatif-warnings"
)

const (
	whatifTimeout = 50 * time.Second
	// whatifWarningsWait is how long `controld status` waits for new warnings before it gets the previous ones.
	whatifWarningsWait = 2 * time.Second
)

func (p *Peer) whatifRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.HandleRaw(report.Route, serveOnLeader[report.Report](p, whatifPath, p.serveLocalWhatif)),
		hostapi.HandleRaw(report.WarningsRoute, serveOnLeader[report.Warnings](p, whatifWarningsPath, p.serveLocalWhatifWarnings)),
	}
}

// serveOnLeader returns a handler that calls local on the leader, and forwards the query to the leader's path otherwise.
func serveOnLeader[Answer any](p *Peer, path string, local http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), whatifTimeout)
		defer cancel()
		leader, _ := p.node.Leader()
		for _, member := range p.node.Members() {
			if member.ID == leader && leader != p.node.ID() && len(member.APIURLs) > 0 {
				var answer Answer
				err := peerhttp.Get(ctx, p.problems.PeerClient, member.APIURLs[0]+path+"?"+r.URL.RawQuery, &answer)
				if errors.Is(err, peerhttp.ErrNoAnswer) {
					err = fmt.Errorf("cannot ask the leader %s: %w", member.Name, err)
				}
				peerhttp.Reply(w, answer, err)
				return
			}
		}
		local(w, r.WithContext(ctx))
	}
}

func (p *Peer) serveLocalWhatif(w http.ResponseWriter, r *http.Request) {
	query, scenario := r.URL.Query(), report.Failure
	if query.Get("drain") == "true" {
		scenario = report.Drain
	}
	page, err := p.whatif.Report(r.Context(), scenario, query.Get("host"), query.Get("after"))
	peerhttp.Reply(w, page, err)
}

func (p *Peer) serveLocalWhatifWarnings(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), whatifWarningsWait)
	defer cancel()
	warnings, err := p.whatif.FailureWarnings(ctx)
	peerhttp.Reply(w, warnings, err)
}

// loadWhatifCluster returns the current state for a prediction. It works only on the leader.
func (p *Peer) loadWhatifCluster(ctx context.Context) (cluster whatif.Cluster, err error) {
	if cluster.Simulation, err = p.simulate(); err != nil {
		return cluster, err
	}
	cluster.NodeGracePeriod = time.Duration(p.cfg.NodeMonitorGracePeriod)
	for _, s := range p.node.Status(ctx).Peers {
		cluster.Peers = append(cluster.Peers, whatif.Peer{
			ID: s.Member.ID.String(), Name: s.Member.Name, Address: hostport.Host(s.Member.PeerAddr), Voter: s.Member.Voter, Up: s.Reachable && s.Behind == "" && !s.DiskFull,
		})
	}
	status, err := p.fencing.Status()
	if err != nil {
		return cluster, fmt.Errorf("read the state of fencing: %w", err)
	}
	cluster.Fencing = whatif.Fencing{Enabled: status.Enabled, Paused: status.Paused, LeaseSeconds: status.LeaseSeconds, Fenceable: p.fencing.Fenceable(), Witnesses: map[string][]string{}}
	for _, node := range status.Nodes {
		if node.State == peer.FencingArmed || node.State == peer.FencingReleasing {
			cluster.Fencing.Witnesses[node.Name] = node.Witnesses
		}
	}
	return cluster, nil
}
