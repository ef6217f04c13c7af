package peer

import (
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/fake"
	"sigs.k8s.io/yaml"
)

func TestUpdateObjects_MovesOnlyAddressesThatAPoolHas(t *testing.T) {
	var objects []runtime.Object
	for _, text := range []string{
		`{apiVersion: network.tripod.dev/v1, kind: AddressPool, metadata: {name: main}, spec: {addresses: [192.0.2.100-192.0.2.120]}}`,
		`{apiVersion: v1, kind: Service, metadata: {name: assigned, annotations: {network.tripod.dev/given: 192.0.2.101@main}}, status: {loadBalancer: {ingress: [{ip: 192.0.2.101}]}}}`,
		`{apiVersion: v1, kind: Service, metadata: {name: requested}, spec: {loadBalancerIP: 192.0.2.102}}`,
		`{apiVersion: v1, kind: Service, metadata: {name: exception}, spec: {loadBalancerIP: 192.0.2.105}}`,
		`{apiVersion: v1, kind: Service, metadata: {name: foreign}, status: {loadBalancer: {ingress: [{ip: 192.0.2.200}]}}}`,
		`{apiVersion: v1, kind: ConfigMap, metadata: {name: printer}, data: {url: "ipp://[fd00:1::9]:631"}}`,
	} {
		object := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(text), &object.Object); err != nil {
			t.Fatal(err)
		}
		objects = append(objects, object)
	}
	lists := map[schema.GroupVersionResource]string{}
	for _, resource := range searchedResources {
		lists[resource] = resource.Resource + "List"
	}
	client := fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists, objects...)
	mapping := mustParse(t, siteMapping+" 192.0.2.105=203.0.113.5 fd00:1::/64=fd00:2::/64")

	for i, want := range []int{3, 3, 0} { // a dry run, the update, and its repetition
		if changes, err := updateObjects(t.Context(), client, mapping, i == 0); err != nil || len(changes) != want {
			t.Errorf("run %d: got %v, %v, want %d changes", i, changes, err, want)
		}
		got, err := objectReferences(t.Context(), client, mapping)
		slices.Sort(got)
		if want := []string{"ConfigMap printer names fd00:1::9", "Service exception names 192.0.2.105", "Service foreign names 192.0.2.200"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("run %d: got the references %q, %v, want %q", i, got, err, want)
		}
	}
}
