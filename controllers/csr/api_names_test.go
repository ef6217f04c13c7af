package csr

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestServingRequest_ExtraAPINames(t *testing.T) {
	for _, c := range []struct{ node, name, address, want string }{
		{"n", "n.example.com", "192.0.2.10", "approved"},
		{"n", "API.example.com", "192.0.2.10", "pending"},
		{"api.example.com", "api.example.com", "192.0.2.10", "pending"},
		{"n", "n", "192.0.2.50", "pending"},
		{"peer1", "api.example.com", "192.0.2.1", "pending"},
		{"peer1", "peer1", "192.0.2.50", "pending"},
		{"peer1", "peer1", "192.0.2.1", "approved"},
	} {
		csr := request(t, "r", user(nodePrefix+c.node, nodesGroup), subject(nodePrefix+c.node, nodesGroup), serving([]string{c.name}, c.address), withSourceAddress(c.address))
		reporting := node(c.node, corev1.ConditionTrue, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: c.address}, corev1.NodeAddress{Type: corev1.NodeHostName, Address: c.name})
		if got := approverDecision(t, csr, reporting); got != c.want {
			t.Errorf("%+v: got %s, want %s", c, got, c.want)
		}
	}
}
