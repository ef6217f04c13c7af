package peer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
)

func nodesWithWitnesses(prefix string, count int) []nodeLease {
	nodes := make([]nodeLease, count)
	for i := range nodes {
		nodes[i].node = testNode(fmt.Sprint(prefix, i))
		nodes[i].node.Labels = map[string]string{rackLabel: fmt.Sprint(i / 40)}
		nodes[i].Lease = fencing.Lease{State: fencing.Active, Report: fencing.NodeReport{WitnessID: "id", WitnessPort: 1}}
	}
	return nodes
}

func namedPeer(node *corev1.Node) bool { return strings.HasPrefix(node.Name, "peer") }

func TestChoose_WorkersRenewWithoutPeerHosts(t *testing.T) {
	for workers := 2; workers < 8; workers++ {
		nodes := append(nodesWithWitnesses("worker", workers), nodesWithWitnesses("peer", 3)...)
		for _, n := range nodes {
			got := witnessNames(newWitnessPool(nodes, namedPeer).choose(n.node, nil, nil, time.Now()))
			if len(got) < 2 || strings.Count(fmt.Sprint(got), "worker") < fencing.RenewalQuorum(len(got)) {
				t.Errorf("%s with %d workers: got %q, want a renewal quorum of workers", n.node.Name, workers, got)
			}
		}
	}
}

func TestChoose_BalancedStableAndInOtherRacks(t *testing.T) {
	nodes := nodesWithWitnesses("worker", 5000)
	pool, smaller := newWitnessPool(nodes, namedPeer), newWitnessPool(nodes[1:], namedPeer)
	racks, load, changed := map[string]string{}, map[string]int{}, 0
	for _, n := range nodes {
		racks[n.node.Name] = rackOf(n.node)
	}
	for _, n := range nodes {
		chosen, used := pool.choose(n.node, nil, nil, time.Now()), map[string]bool{rackOf(n.node): true}
		for _, w := range chosen {
			used[racks[w.Node]] = true
			if load[w.Node]++; load[w.Node] > 2*fencing.MaxWitnesses {
				t.Fatalf("got %d leases at %s, want at most twice the average", load[w.Node], w.Node)
			}
		}
		if len(used) != 1+fencing.MaxWitnesses {
			t.Fatalf("%s: got the racks %v, want a different one for each witness", n.node.Name, used)
		}
		if !slices.Equal(chosen, smaller.choose(n.node, nil, nil, time.Now())) {
			changed++
		}
	}
	if changed > ringWindow {
		t.Errorf("got %d changed leases after one node left, want at most %d", changed, ringWindow)
	}
}

func TestChoose_LeaseSurvivesLossOfAnotherRackOrZone(t *testing.T) {
	for _, site := range []struct{ nodes, zones, racks int }{{6, 1, 2}, {12, 1, 2}, {12, 2, 2}, {12, 2, 6}, {12, 1, 3}, {12, 3, 6}} {
		nodes, byName := nodesWithWitnesses("worker", site.nodes), map[string]*corev1.Node{}
		for i, n := range nodes {
			n.node.Labels = map[string]string{corev1.LabelTopologyZone: fmt.Sprint(i % site.zones), rackLabel: fmt.Sprint(i % site.racks)}
			byName[n.node.Name] = n.node
		}
		domainOf, domains := zoneOf, site.zones
		if domains == 1 {
			domainOf, domains = rackOf, site.racks
		}
		for _, n := range nodes {
			chosen, uses := newWitnessPool(nodes, namedPeer).choose(n.node, nil, nil, time.Now()), map[string]int{}
			for _, w := range chosen {
				uses[domainOf(byName[w.Node])]++
			}
			for domain, count := range uses {
				if len(chosen)-count < fencing.RenewalQuorum(len(chosen)) || domains > 2 && domain == domainOf(n.node) {
					t.Errorf("%+v: got witnesses in %v for a node in %s, want fewer in %s", site, uses, domainOf(n.node), domain)
				}
			}
		}
	}
}
