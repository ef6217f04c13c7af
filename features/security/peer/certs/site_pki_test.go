package certs

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestRejectNamesOfNodes_ExemptsOnlyThePeersOwn(t *testing.T) {
	peers := []raftfsm.Member{{Name: "peer", PeerAddr: "192.0.2.1:2380"}}
	nodes := []corev1.Node{
		{ObjectMeta: metav1.ObjectMeta{Name: "peer"}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: "192.0.2.1"}, {Address: "2001:db8::1"}}}},
		{ObjectMeta: metav1.ObjectMeta{Name: "worker"}},
	}
	for name, wantRefused := range map[string]bool{"api.example.com": false, "peer": false, "192.0.2.1": false, "2001:db8::1": true, "worker": true} {
		if err := rejectNamesOfNodes([]string{name}, nodes, peers); (err != nil) != wantRefused {
			t.Errorf("%s: got %v, want refused=%t", name, err, wantRefused)
		}
	}
}
