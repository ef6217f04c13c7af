package namespace

import (
	"errors"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/discovery"
	discoveryfake "k8s.io/client-go/discovery/fake"
	metadatafake "k8s.io/client-go/metadata/fake"
	clienttesting "k8s.io/client-go/testing"
)

// failingCoreDiscovery serves every API group except the core group.
type failingCoreDiscovery struct{ discovery.DiscoveryInterface }

func (d failingCoreDiscovery) ServerResourcesForGroupVersion(groupVersion string) (*metav1.APIResourceList, error) {
	if groupVersion == "v1" {
		return nil, errors.New("the core group is unavailable")
	}
	return d.DiscoveryInterface.ServerResourcesForGroupVersion(groupVersion)
}

func TestClear_KeepsNetworkPoliciesWhilePodsRemain(t *testing.T) {
	verbs := metav1.Verbs{"delete", "list"}
	complete := &discoveryfake.FakeDiscovery{Fake: &clienttesting.Fake{Resources: []*metav1.APIResourceList{
		{GroupVersion: "networking.k8s.io/v1", APIResources: []metav1.APIResource{{Name: "networkpolicies", Kind: "NetworkPolicy", Namespaced: true, Verbs: verbs}}},
		{GroupVersion: "v1", APIResources: []metav1.APIResource{{Name: "pods", Kind: "Pod", Namespaced: true, Verbs: verbs}}},
	}}}
	for name, d := range map[string]discovery.DiscoveryInterface{"complete discovery": complete, "core group fails": failingCoreDiscovery{complete}} {
		t.Run(name, func(t *testing.T) {
			scheme := metadatafake.NewTestScheme()
			if err := metav1.AddMetaToScheme(scheme); err != nil {
				t.Fatal(err)
			}
			policy := object("NetworkPolicy", "ns", "deny")
			policy.APIVersion = "networking.k8s.io/v1"
			client := metadatafake.NewSimpleMetadataClient(scheme, object("Pod", "ns", "web"), policy)
			// The pod stays, as it does during its grace period.
			client.PrependReactor("delete", "pods", func(clienttesting.Action) (bool, apiruntime.Object, error) { return true, nil, nil })

			c := &content{client: client, discovery: d}
			if c.clear(t.Context(), "ns", true, time.Now()).empty() {
				t.Error("got an empty namespace, want remaining content")
			}
			for _, action := range client.Actions() {
				if action.Matches("delete", "networkpolicies") {
					t.Error("the NetworkPolicy was deleted, want it kept while a pod remains")
				}
			}
		})
	}
}
