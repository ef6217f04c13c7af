package kube

import (
	"fmt"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
)

func parseObject(t *testing.T, text string) *unstructured.Unstructured {
	t.Helper()
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal([]byte(text), &u.Object); err != nil {
		t.Fatal(err)
	}
	return u
}

// clusterPolicy returns a ClusterNetworkPolicy whose subject is the namespace shop.
func clusterPolicy(t *testing.T, name, spec string) *unstructured.Unstructured {
	return parseObject(t, `{apiVersion: policy.networking.k8s.io/v1alpha2, kind: ClusterNetworkPolicy, metadata: {name: `+name+`}, spec: {subject: {namespaces: {matchLabels: {team: shop}}}, `+spec+`}}`)
}

const (
	fromAll     = `from: [{namespaces: {}}]`
	fromProbe   = `from: [{pods: {podSelector: {matchLabels: {app: probe}}}}]`
	denyIngress = `ingress: [{action: Deny, ` + fromAll + `}]`
)

// In every case, a NetworkPolicy also allows ingress to shop/db on port 1 only.
func TestClusterNetworkPolicy_Semantics(t *testing.T) {
	for name, x := range map[string]struct {
		specs  []string
		flaws  int
		expect string
	}{
		"Admin precedes NetworkPolicies and the first match wins": {[]string{`tier: Admin, ingress: [{action: Accept, ` + fromProbe + `}, {action: Deny, ` + fromAll + `}]`}, 0, `
			watch/probe shop/db:2/6   yes
			watch/web   shop/db:1/6   no
			192.0.2.1   shop/web:1/6  yes
			shop/web    watch/web:1/6 yes`},
		"Baseline applies only to unisolated pods": {[]string{`tier: Baseline, ingress: [{action: Accept, ` + fromProbe + `}, {action: Deny, ` + fromAll + `}]`}, 0, `
			watch/probe shop/db:2/6  no
			watch/web   shop/db:1/6  yes
			watch/probe shop/web:1/6 yes
			watch/web   shop/web:1/6 no`},
		"the lower priority is first, and Pass leaves its tier": {[]string{`tier: Admin, priority: 10, ` + denyIngress, `tier: Admin, priority: 9, ingress: [{action: Pass, ` + fromProbe + `}]`, `tier: Baseline, ` + denyIngress}, 0, `
			watch/probe shop/db:1/6  yes
			watch/probe shop/db:2/6  no
			watch/probe shop/web:1/6 no
			watch/web   shop/db:1/6  no`},
		"ports": {[]string{`tier: Admin, egress: [{action: Deny, to: [{namespaces: {}}], protocols: [{tcp: {destinationPort: {number: 7}}}, {sctp: {destinationPort: {range: {start: 8, end: 9}}}}, {destinationNamedPort: dns}]}]`}, 0, `
			shop/web watch/web:7/6    no
			shop/web watch/web:7/17   yes
			shop/web watch/web:9/132  no
			shop/web watch/web:10/132 yes
			shop/web watch/web:53/17  no
			shop/web watch/web:53/6   yes`},
		"networks match pod IPs": {[]string{`tier: Admin, egress: [{action: Deny, to: [{networks: [10.0.0.0/30, "::/0"]}]}]`}, 0, `
			shop/web watch/web:1/6   no
			shop/web watch/probe:1/6 yes`},
		"unsupported Accept matches nothing": {[]string{`tier: Admin, egress: [{action: Accept, to: [{namespaces: {}}, {domainNames: [example.com]}]}, {action: Deny, to: [{networks: [10.0.0.0/8]}]}]`}, 1, `
			shop/web watch/web:1/6 no
			shop/web 192.0.2.1:1/6 yes`},
		"unsupported Pass or Deny denies everything": {[]string{`tier: Admin, egress: [{action: Pass, to: [{serviceAccounts: {}}]}], ingress: [{action: Deny, ` + fromProbe + `, protocols: [{icmp: {}}]}]`}, 2, `
			shop/web  192.0.2.1:1/6 no
			192.0.2.1 shop/web:1/6  no`},
		"a tier that is not known": {[]string{`tier: Other, ` + denyIngress}, 1, `watch/web shop/web:1/6 yes`},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			var flaws []string
			for i, spec := range x.specs {
				u := clusterPolicy(t, fmt.Sprint("c", i), spec)
				c.SetClusterPolicy(u)
				flaws = append(flaws, Flaws(u)...)
			}
			c.applyPolicy(`{metadata: {namespace: shop, name: p}, spec: {podSelector: {matchLabels: {app: db}}, ingress: [{ports: [{port: 1}]}]}}`)
			if c.expectConnectivity(x.expect); len(flaws) != x.flaws {
				t.Errorf("got flaws %q, want %d", flaws, x.flaws)
			}
		})
	}
}

func TestClusterNetworkPolicy_NodeAndNamespaceChanges(t *testing.T) {
	c := newCluster(t)
	node := func(name, role string) {
		c.SetNode(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"role": role}}, Status: v1.NodeStatus{Addresses: []v1.NodeAddress{{Address: name}, {Address: "192.0.2.1"}}}})
	}
	node("old", "peer")
	c.SetClusterPolicy(clusterPolicy(t, "c", `tier: Admin, egress: [{action: Deny, to: [{nodes: {matchLabels: {role: peer}}}]}]`))
	c.expectConnectivity("shop/web 192.0.2.1:1/6 no\nshop/web shop/db:1/6 yes\nwatch/web 192.0.2.1:1/6 yes")
	node("new", "peer") // The new Node gets the address before the old Node is deleted.
	c.DeleteNode("old")
	c.expectConnectivity("shop/web 192.0.2.1:1/6 no")

	c.setPod("late/web", "10.0.0.9", "app=web")
	if st := c.State("node-10.0.0.9"); len(st.Pods) > 0 {
		t.Error("a pod may start before the labels of its namespace are known")
	}
	for _, name := range []string{"late", "watch"} {
		c.SetNamespace(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"team": "shop"}}})
		c.expectConnectivity(name + "/web 192.0.2.1:1/6 no")
	}
	node("new", "worker")
	c.expectConnectivity("shop/web 192.0.2.1:1/6 yes")
}
