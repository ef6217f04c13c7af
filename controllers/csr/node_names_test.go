package csr

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
)

func TestRefuseNodeName_TokenTakesNoOtherHostsName(t *testing.T) {
	const own, second, other = "192.0.2.4", "198.51.100.4", "192.0.2.66"
	address := corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: own}
	down, ready, prepared := node("a.b", corev1.ConditionUnknown, address), node("a.b", corev1.ConditionTrue, address), node("a.b", corev1.ConditionUnknown)
	removed, succeeded := NodeHistory{Removed: true}, NodeHistory{Removed: true, Addresses: []string{own}}
	for name, c := range map[string]struct {
		node                *corev1.Node
		history             NodeHistory
		from, madeFor, want string
	}{
		"a new name":                       {from: other},
		"a deleted Node":                   {from: other, history: NodeHistory{Addresses: []string{own}}},
		"a Node that was made in advance":  {node: prepared, from: other},
		"a node that is down":              {node: down, from: other, want: "NameOfAnotherHost"},
		"from an unknown address":          {node: down, from: "unknown", history: NodeHistory{Addresses: []string{""}}, want: "NameOfAnotherHost"},
		"without a recorded address":       {node: down, want: "NameOfAnotherHost"},
		"its own host":                     {node: down, from: own},
		"its own host on a second network": {node: down, from: second, history: NodeHistory{Addresses: []string{second}}},
		"a token for that node":            {node: down, from: other, madeFor: "a.b"},
		"a token for a ready node":         {node: ready, from: other, madeFor: "a.b", want: "NodeNameTaken"},
		"a token for another node":         {from: other, madeFor: "a", want: "TokenOfAnotherNode"},
		"a removed node":                   {history: removed, from: own, want: "NodeRemoved"},
		"before its Node is deleted":       {node: down, history: removed, from: own, want: "NodeRemoved"},
		"the Node of a replacement":        {node: prepared, history: removed, from: own, want: "NodeRemoved"},
		"a token for a removed node":       {node: prepared, history: removed, from: other, madeFor: "a.b"},
		"the host of its successor":        {node: down, history: succeeded, from: own},
	} {
		csr := request(t, "r", withSourceAddress(c.from))
		if c.madeFor != "" {
			csr.Spec.Groups = []string{"system:bootstrappers", jointoken.NodeNameGroup(c.madeFor)}
		}
		if got, message := testControlPlane.refuseNodeName(csr, "a.b", c.node, c.history); got != c.want {
			t.Errorf("%s: got %q (%s), want %q", name, got, message, c.want)
		}
	}
}
