package sitesections

import (
	"reflect"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
)

type fakeAPI struct{ dynamic.Interface }

func (f fakeAPI) Dynamic() (dynamic.Interface, error) { return f.Interface, nil }

func TestPools_AreCreatedAndChanged(t *testing.T) {
	const text = `{apiVersion: network.tripod.dev/v1, kind: AddressPool, spec: {addresses: [192.0.2.7]},
  metadata: {name: default, annotations: {owner: me, network.tripod.dev/from-configuration: controld.yaml}}}`
	existing := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal([]byte(text), &existing.Object))
	client := fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), map[schema.GroupVersionResource]string{addressPools: "AddressPoolList"}, existing)
	server := poolServer{api: fakeAPI{client}}
	spec := sections.AddressPool{Addresses: []string{"192.0.2.8"}, AutoAssign: new(false), BGP: &sections.PoolBGP{LocalPreference: new(uint32(4294967295))}}
	for _, name := range []string{"default", "new"} {
		must(t, server.set(t.Context(), sections.PoolChange{Name: name, Spec: spec}))
	}
	got, err := server.list(t.Context())
	if want := (map[string]sections.PoolState{"default": {Spec: spec}, "new": {Spec: spec}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
	object, err := client.Resource(addressPools).Get(t.Context(), "default", metav1.GetOptions{})
	must(t, err)
	if got := object.GetAnnotations(); len(got) != 1 || got["owner"] != "me" {
		t.Errorf("got the annotations %v, want only the operator's", got)
	}
}
