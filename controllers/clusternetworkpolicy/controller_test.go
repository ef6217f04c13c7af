package clusternetworkpolicy

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/tools/record"
	"sigs.k8s.io/network-policy-api/apis/v1alpha2"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy/kube"
)

func TestCRD_IsValidAndCoversEveryField(t *testing.T) {
	var d apiextensionsv1.CustomResourceDefinition
	if err := yaml.UnmarshalStrict(definitionYAML, &d); err != nil {
		t.Fatal(err)
	}
	apiextensionsv1.SetDefaults_CustomResourceDefinition(&d)
	var inner apiextensions.CustomResourceDefinition
	if err := apiextensionsv1.Convert_v1_CustomResourceDefinition_To_apiextensions_CustomResourceDefinition(&d, &inner, nil); err != nil {
		t.Fatal(err)
	}
	if errs := validation.ValidateCustomResourceDefinition(t.Context(), &inner); len(errs) > 0 {
		t.Error(errs)
	}
	var walk func(at string, typ reflect.Type, s apiextensionsv1.JSONSchemaProps)
	walk = func(at string, typ reflect.Type, s apiextensionsv1.JSONSchemaProps) {
		switch kind := typ.Kind(); {
		case s.Type == "":
			t.Errorf("%s is missing from the schema and would be pruned", at)
		case kind == reflect.Pointer:
			walk(at, typ.Elem(), s)
		case kind == reflect.Slice:
			walk(at, typ.Elem(), *s.Items.Schema)
		case kind == reflect.Struct:
			for f := range typ.Fields() {
				name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				walk(at+"."+name, f.Type, s.Properties[name])
			}
		}
	}
	walk("spec", reflect.TypeFor[v1alpha2.ClusterNetworkPolicySpec](), d.Spec.Versions[1].Schema.OpenAPIV3Schema.Properties["spec"])
}

func TestEnsureCRD_ReplacesOnlyOwnOlderCRD(t *testing.T) {
	for name, x := range map[string]struct {
		annotations map[string]string // nil if the CRD does not exist
		written     bool
	}{
		"none":                          {nil, true},
		"older":                         {map[string]string{crdSchemaVersionAnnotation: "0"}, true},
		"newer":                         {map[string]string{crdSchemaVersionAnnotation: "1000"}, false},
		"the operator's":                {map[string]string{}, false},
		"upstream's, applied over ours": {map[string]string{crdSchemaVersionAnnotation: "0", upstreamBundleVersionAnnotation: "v0.3.1"}, false},
	} {
		var existing []apiruntime.Object
		if x.annotations != nil {
			d := embeddedCRD()
			d.SetAnnotations(x.annotations)
			existing = append(existing, d)
		}
		client := dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(), existing...)
		if err := (&controller{client: client}).ensureCRD(t.Context()); err != nil || (len(client.Actions()) > 1) != x.written {
			t.Errorf("%s: got %v after %d requests, want no error and written = %t", name, err, len(client.Actions()), x.written)
		}
	}
}

func TestSyncCondition_SetOnceAndClearedWhenFixed(t *testing.T) {
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal([]byte(`{apiVersion: policy.networking.k8s.io/v1alpha2, kind: ClusterNetworkPolicy, metadata: {name: p}, status: {conditions: [{type: Theirs}]},
  spec: {tier: Admin, subject: {namespaces: {}}, egress: [{action: Accept, to: [{domainNames: [example.com]}]}]}}`), &u.Object); err != nil {
		t.Fatal(err)
	}
	events := record.NewFakeRecorder(10)
	c := &controller{client: dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(), u), events: events}
	for _, flaw := range []bool{true, true, false} {
		if !flaw {
			unstructured.RemoveNestedField(u.Object, "spec", "egress")
		}
		err := c.syncCondition(t.Context(), u)
		if err == nil {
			u, err = c.client.Resource(kube.ClusterResource.WithVersion("v1alpha2")).Get(t.Context(), "p", metav1.GetOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		if s := fmt.Sprint(u.Object["status"]); strings.Contains(s, "egress rule 1 accepts nothing: domainNames") != flaw || !strings.Contains(s, "Theirs") || len(events.Events) != 1 {
			t.Errorf("got %d events and status %s, want 1 event, the foreign condition, and our condition = %t", len(events.Events), s, flaw)
		}
	}
}
