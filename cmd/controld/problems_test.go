package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
)

func TestStatus_ReportsProblemsLagAndMissingCertificates(t *testing.T) {
	got := fmt.Sprint(inspect.StatusError(withWarnings(peer.Status{
		Leader: "a", Health: health.FromMessages(health.PeerNotServing, "b", "peer b does not serve"),
		Peers: []peer.PeerStatus{{Name: "c", Reachable: true, Voter: true, Lag: 50_000}},
		Nodes: []peer.NodeStatus{{Name: "n", Ready: "True", NoServingCertificate: true}},
	})))
	for _, want := range []string{"peer b does not serve", "50000 entries behind", "node n has no valid serving certificate"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want it to contain %q", got, want)
		}
	}
}
