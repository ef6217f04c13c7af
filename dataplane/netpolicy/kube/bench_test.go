package kube

import (
	"encoding/json"
	"fmt"
	"testing"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// largeIndex returns an Index with 100 pods per node and namespace. Each policy selects all pods of the first
// namespace.
func largeIndex(pods, policies int) *Index {
	all := make([]*v1.Pod, pods)
	for i := range all {
		all[i] = benchPod(i, "web")
	}
	x := NewIndex(func() []*v1.Pod { return all })
	for i := range policies {
		x.SetPolicy(benchPolicy(i, 0))
	}
	return x
}

func benchPod(i int, app string) *v1.Pod {
	p := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: fmt.Sprint("ns", i/100), Name: fmt.Sprint("pod", i), UID: types.UID(fmt.Sprint(i)), Labels: map[string]string{"app": app, "pod": fmt.Sprint(i % 100)}}}
	p.Spec.NodeName = fmt.Sprint("node", i/100)
	p.Status.PodIPs = []v1.PodIP{{IP: fmt.Sprintf("10.%d.%d.%d", i/40000, i/200%200, i%200+1)}}
	return p
}

func benchPolicy(i, version int) *networkingv1.NetworkPolicy {
	return &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: "ns0", Name: fmt.Sprint("p", i)}, Spec: networkingv1.NetworkPolicySpec{
		PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
		Ingress:     []networkingv1.NetworkPolicyIngressRule{{From: []networkingv1.NetworkPolicyPeer{{NamespaceSelector: &metav1.LabelSelector{}, PodSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"pod": fmt.Sprint(i % 100), "version": fmt.Sprint(version)}}}}}}}}
}

// BenchmarkPodWithoutPolicies measures the cost of a pod update in a cluster without policies.
func BenchmarkPodWithoutPolicies(b *testing.B) {
	x := largeIndex(1000, 0)
	p := benchPod(1, "web")
	for b.Loop() {
		x.SetPod(p)
	}
}

func BenchmarkFirstOf1000Policies(b *testing.B) {
	for b.Loop() {
		largeIndex(10000, 1000)
	}
}

// BenchmarkChangeAmong1000Policies changes one policy and computes the update for the node whose pods all policies
// select.
func BenchmarkChangeAmong1000Policies(b *testing.B) {
	x := largeIndex(10000, 1000)
	_, stop := x.Watch("node0")
	defer stop()
	was := x.State("node0")
	bytes, i := 0, 0
	for b.Loop() {
		i++
		x.SetPolicy(benchPolicy(i%1000, i))
		now := x.State("node0")
		u, err := json.Marshal(netpolicy.Diff(was, now))
		if err != nil {
			b.Fatal(err)
		}
		bytes, was = bytes+len(u), now
	}
	b.ReportMetric(float64(bytes)/float64(i), "B/told")
}

func BenchmarkPodAmong1000Policies(b *testing.B) {
	x := largeIndex(10000, 1000)
	i := 0
	for b.Loop() {
		i++
		x.SetPod(benchPod(5000+i%100, fmt.Sprint(i)))
	}
}
