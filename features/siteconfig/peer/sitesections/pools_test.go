package sitesections

import (
	"reflect"
	"strings"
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

func TestPools_AreSetAndKeptWhileInUse(t *testing.T) {
	var objects []runtime.Object
	for _, text := range []string{
		`{apiVersion: network.tripod.dev/v1, kind: AddressPool, spec: {addresses: [192.0.2.7]},
		  metadata: {name: default, annotations: {owner: me, network.tripod.dev/from-configuration: controld.yaml}}}`,
		`{apiVersion: v1, kind: Service, metadata: {namespace: shop, name: web, annotations: {network.tripod.dev/given: 192.0.2.7@default}}}`,
	} {
		object := &unstructured.Unstructured{}
		must(t, yaml.Unmarshal([]byte(strings.ReplaceAll(text, "\t", "")), &object.Object))
		objects = append(objects, object)
	}
	client := fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), map[schema.GroupVersionResource]string{addressPools: "AddressPoolList", services: "ServiceList"}, objects...)
	server := poolServer{api: fakeAPI{client}}
	spec := sections.AddressPool{Addresses: []string{"192.0.2.8"}, AutoAssign: new(false), BGP: &sections.PoolBGP{LocalPreference: new(uint32(4294967295))}}
	for _, change := range []sections.PoolChange{{Name: "default", Spec: &spec}, {Name: "new", Spec: &spec}, {Name: "old", Spec: &spec}, {Name: "old"}, {Name: "old"}} {
		must(t, server.set(t.Context(), change))
	}
	if err := server.set(t.Context(), sections.PoolChange{Name: "default"}); err == nil || !strings.Contains(err.Error(), "shop/web") {
		t.Errorf("got %v, want an error that names the Service", err)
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
