package clusternetworkpolicy

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/managedfields/managedfieldstest"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/kube"
)

// Calico's manifest has its own version of the definition.
func TestCRD_CanBeReplacedByServerSideApply(t *testing.T) {
	for name, installed := range map[string]bool{"a new cluster": false, "installed by an earlier release": true} {
		fields := managedfieldstest.NewTestFieldManager(managedfields.NewDeducedTypeConverter(), embeddedCRD().GroupVersionKind())
		client := dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme())
		for _, verb := range []string{"create", "update"} { // as the API server records managers
			client.PrependReactor(verb, "*", func(a clienttesting.Action) (bool, apiruntime.Object, error) {
				u := a.(clienttesting.CreateAction).GetObject().(*unstructured.Unstructured)
				err := fields.Update(u.DeepCopy(), "controld")
				u.SetManagedFields(fields.ManagedFields())
				return err != nil, nil, err
			})
		}
		if installed {
			if _, err := client.Resource(kube.Definitions).Create(t.Context(), embeddedCRD(), metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		c := &controller{client: client}
		if err := c.ensureCRD(t.Context()); err != nil {
			t.Fatal(err)
		}
		client.ClearActions()
		if err := c.ensureCRD(t.Context()); err != nil || len(client.Actions()) != 1 {
			t.Errorf("%s: the second time: got %v and %d requests, want one read", name, err, len(client.Actions()))
		}
		theirs := embeddedCRD()
		theirs.SetAnnotations(map[string]string{upstreamBundleVersionAnnotation: "v0.2.0"})
		spec := theirs.Object["spec"].(map[string]any)
		spec["versions"] = spec["versions"].([]any)[:1]
		if err := fields.Apply(theirs, "kubectl", false); err != nil {
			t.Errorf("%s: got %v, want no conflict", name, err)
		}
	}
}

func TestCRD_IsRecheckedPeriodically(t *testing.T) {
	ctl, err := New(runtime.Deps{}, nil, dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme()))
	if err != nil {
		t.Fatal(err)
	}
	if again, err := ctl.Reconcile(t.Context(), crdQueueKey); err != nil || again <= 0 {
		t.Errorf("got %v and a next check after %s, want one, since an add-on's removal deletes the definition", err, again)
	}
}

func TestReplaces_OnlyPreinstalledCRDWithUpstreamCRD(t *testing.T) {
	annotated := func(annotations map[string]string) metav1.Object {
		return &metav1.ObjectMeta{Annotations: annotations}
	}
	ours, upstream := embeddedCRD(), annotated(map[string]string{upstreamBundleVersionAnnotation: "v0.2.0"})
	if ours.GetName() != DefinitionName {
		t.Errorf("got the name %s, want %s", ours.GetName(), DefinitionName)
	}
	for name, c := range map[string]struct {
		stored, created metav1.Object
		want            bool
	}{
		"upstream's over ours":        {ours, upstream, true},
		"another peer's over ours":    {ours, ours, false},
		"over upstream's":             {upstream, upstream, false},
		"over upstream's applied one": {annotated(map[string]string{upstreamBundleVersionAnnotation: "v0.3.1", crdSchemaVersionAnnotation: "1"}), upstream, false},
		"over an operator's own":      {annotated(nil), upstream, false},
	} {
		if got := Replaces(c.stored, c.created); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
