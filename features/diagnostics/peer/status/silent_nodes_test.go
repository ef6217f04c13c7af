package status

import (
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/testsupport/faultyapi"
)

func TestMarkSilentNodes_OnlyUnreachableOnesWithoutAHeartbeat(t *testing.T) {
	leases := map[string]string{"leases": `{"apiVersion": "coordination.k8s.io/v1", "kind": "LeaseList", "items": [
		{"metadata": {"name": "dead"}, "spec": {"renewTime": "2020-01-01T11:59:00.000000Z"}},
		{"metadata": {"name": "reconnecting"}, "spec": {"renewTime": "2020-01-01T11:59:00.000000Z"}},
		{"metadata": {"name": "behind-a-firewall"}, "spec": {"renewTime": "2020-01-01T12:00:05.000000Z"}}]}`}
	node, data := openLeader(t)
	c := newCollector(node, data, &faultyapi.Transport{Serve: serveLists(leases)})
	c.started = time.Date(2020, 1, 1, 12, 0, 0, 0, time.UTC)
	nodes := []peer.NodeStatus{
		{Name: "dead", Ready: "True", Unreachable: "timeout"},
		{Name: "reconnecting", Ready: "True"},
		{Name: "behind-a-firewall", Ready: "True", Unreachable: "timeout"},
	}
	warnings := c.markSilentNodes(t.Context(), nodes)
	got, want := []string{nodes[0].Ready, nodes[1].Ready, nodes[2].Ready}, []string{"Unknown", "True", "True"}
	if len(warnings) > 0 || !slices.Equal(got, want) {
		t.Errorf("got %q and the warnings %v, want %q", got, warnings, want)
	}
}
