package kube

import (
	"context"
	"errors"
	"fmt"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
)

import clienttesting "k8s.io/client-go/testing"

func TestFollower_CurrentWaitsForStore(t *testing.T) {
	t.Run("by watermark", func(t *testing.T) { testCurrentWaitsForStore(t, false) })
	t.Run("by last write", func(t *testing.T) { testCurrentWaitsForStore(t, true) })
}

func testCurrentWaitsForStore(t *testing.T, useLastWrite bool) {
	client, events := fake.NewSimpleClientset(), watch.NewFake()
	client.PrependWatchReactor("networkpolicies", clienttesting.DefaultWatchReactor(events, nil))
	shared := informers.NewSharedInformerFactory(client, 0)
	var stored Mark
	var storeErr error
	f, err := Follow(shared, nil, func(_ context.Context, r schema.GroupResource, _ string) (Mark, error) {
		if r.Resource == "networkpolicies" {
			return stored, storeErr
		}
		return Mark{Revision: stored.Revision}, storeErr
	})
	if err != nil {
		t.Fatal(err)
	}
	if useLastWrite {
		f.LastWrite = func(r schema.GroupResource) (int64, error) {
			if r.Resource == "networkpolicies" {
				return stored.Revision - 4, nil // as in each step below
			}
			return 1, nil
		}
	}
	shared.Start(t.Context().Done())
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, x := range []struct {
		event         watch.EventType
		name, version string
		stored        Mark
	}{
		{watch.Added, "a", "5", Mark{Revision: 9, Count: 1, Newest: 5}},
		{watch.Added, "b", "15", Mark{Revision: 19, Count: 2, Newest: 15}},
		{watch.Modified, "b", "25", Mark{Revision: 29, Count: 2, Newest: 25}},
		{watch.Deleted, "a", "35", Mark{Revision: 39, Count: 1, Newest: 25}},
		{watch.Added, "c", "55", Mark{Revision: 49, Count: 1, Newest: 45}}, // The watch is ahead of the watermark.
	} {
		if stored = x.stored; f.Current(cancelled) == nil {
			t.Errorf("Current succeeded before event %+v, want an error", x)
		}
		events.Action(x.event, &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: x.name, ResourceVersion: x.version}})
		if err := f.Current(t.Context()); err != nil {
			t.Errorf("after %+v: %v", x, err)
		}
	}
	if storeErr = errors.New("no leader"); !errors.Is(f.Current(t.Context()), storeErr) {
		t.Error("Current did not return the store's error without a quorum")
	}
}

func TestClusterPolicies_WatchesServedVersion(t *testing.T) {
	alpha, beta := clusterPolicy(t, "c", "tier: Admin"), clusterPolicy(t, "c", "tier: Admin")
	beta.SetAPIVersion(ClusterResource.Group + "/v1beta1")
	client := dynamicfake.NewSimpleDynamicClientWithCustomListKinds(apiruntime.NewScheme(), map[schema.GroupVersionResource]string{
		Definitions: "CustomResourceDefinitionList", ClusterResource.WithVersion("v1alpha2"): "ClusterNetworkPolicyList", ClusterResource.WithVersion("v1beta1"): "ClusterNetworkPolicyList",
	}, alpha, beta)
	events, received := watch.NewFake(), make(chan string, 10)
	client.PrependWatchReactor(Definitions.Resource, clienttesting.DefaultWatchReactor(events, nil))
	go NewClusterPolicies(client, func(u *unstructured.Unstructured) { received <- u.GroupVersionKind().Version }, func(string) { received <- "gone" }).Run(t.Context())
	last := ""
	for _, x := range []struct {
		event watch.EventType
		alpha bool
		want  string
	}{{watch.Added, true, "v1alpha2"}, {watch.Modified, false, "v1beta1"}, {watch.Deleted, false, "gone"}, {watch.Added, false, "v1beta1"}} {
		events.Action(x.event, parseObject(t, fmt.Sprintf(`{kind: CustomResourceDefinition, metadata: {name: %s}, status: {conditions: [{type: Established, status: "True"}]},
  spec: {versions: [{name: v1beta1, served: true}, {name: v1alpha2, served: %v}]}}`, ClusterResource, x.alpha)))
		for was := last; last == was; {
			last = <-received
		}
		if last != x.want {
			t.Fatalf("case %+v: got %s", x, last)
		}
	}
}
