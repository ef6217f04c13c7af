package kube

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestAddressSets_IncrementalEqualsRebuilt(t *testing.T) {
	c, random := newCluster(t), rand.New(rand.NewPCG(1, 1))
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	for step := range 1000 {
		namespace, team, app := pick("shop", "watch", "new"), pick("shop", "ops"), pick("web", "db")
		switch random.IntN(12) {
		case 0:
			c.SetNamespace(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace, Labels: map[string]string{"team": team}}})
		case 1:
			c.DeleteNamespace(namespace)
		case 2:
			peer := pick("namespaceSelector: {matchLabels: {team: "+team+"}}", "podSelector: {matchLabels: {app: "+app+"}}")
			c.applyPolicy(fmt.Sprintf("{metadata: {namespace: %s, name: %s}, spec: {policyTypes: [Ingress], ingress: [{from: [{%s}]}]}}", namespace, pick("a", "b"), peer))
		default:
			host := pick("1", "2", "3")
			c.setPod(namespace+"/p"+host, "10.0.1."+host, "app="+app)
			c.State("node-10.0.1." + host)
		}
		for name, set := range c.populatedSets {
			rebuilt := &addressSet{addressSetQuery: set.addressSetQuery}
			if c.populateAddressSet(rebuilt); !maps.Equal(set.memberRefCounts, rebuilt.memberRefCounts) {
				t.Fatalf("step %d, set %q: got %v, want %v", step, name, set.memberRefCounts, rebuilt.memberRefCounts)
			}
		}
	}
	if len(c.populatedSets) == 0 {
		t.Error("got no populated set, want some to compare")
	}
}
