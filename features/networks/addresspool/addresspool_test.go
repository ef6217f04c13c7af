package addresspool

import (
	"context"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

func TestEnsureDefault_NeverChangesAnExistingPool(t *testing.T) {
	client := fake.NewSimpleDynamicClient(runtime.NewScheme())
	for _, step := range []struct {
		addresses      string
		created, fails bool
	}{
		{"192.0.2.7 192.0.2.16/30", true, false},
		{"192.0.2.7", false, true},
		{"192.0.2.16-192.0.2.19 192.0.2.7", false, false},
	} {
		if created, err := EnsureDefault(t.Context(), client, strings.Fields(step.addresses)); created != step.created || (err != nil) != step.fails {
			t.Errorf("got %t, %v; want %+v", created, err, step)
		}
	}
}

type fakeAPI struct {
	feature.API
	client dynamic.Interface
}

func (fakeAPI) AwaitReady(context.Context) error      { return nil }
func (f fakeAPI) Dynamic() (dynamic.Interface, error) { return f.client, nil }

func TestSetDefault_ChangesAPoolOf020OnlyForAnEdit(t *testing.T) {
	old := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"addresses": []any{"192.0.2.7"}, "autoAssign": false}}}
	old.SetGroupVersionKind(resource.GroupVersion().WithKind("AddressPool"))
	old.SetName(name)
	old.SetAnnotations(map[string]string{pool.FromConfigurationKey: "controld.yaml"})
	api := fakeAPI{client: fake.NewSimpleDynamicClient(runtime.NewScheme(), old)}
	for _, step := range []struct {
		addresses, want          string
		onlyIfMissing, annotated bool
	}{
		{"192.0.2.8", "192.0.2.7", true, true},
		{"", "192.0.2.7", false, true},
		{"192.0.2.8", "192.0.2.8", false, false},
	} {
		if err := SetDefault(t.Context(), api, strings.Fields(step.addresses), step.onlyIfMissing); err != nil {
			t.Fatal(err)
		}
		got, err := api.client.Resource(resource).Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		_, keptOption, _ := unstructured.NestedBool(got.Object, "spec", "autoAssign")
		if checkAddresses(got, []string{step.want}) != nil || !keptOption || (len(got.GetAnnotations()) > 0) != step.annotated {
			t.Errorf("got %v, want %+v", got.Object, step)
		}
	}
}
