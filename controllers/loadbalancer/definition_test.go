package loadbalancer

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/defaulting"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"
	celconfig "k8s.io/apiserver/pkg/apis/cel"

	"github.com/tripod-cluster/tripod/api/pool"
)

// newValidator validates a CRD as the API server does. It returns a function that evaluates the CRD's CEL rules on a
// spec and returns their errors.
func newValidator(t *testing.T, text []byte) func(spec string) string {
	scheme := apiruntime.NewScheme()
	install.Install(scheme)
	v1 := &apiextensionsv1.CustomResourceDefinition{}
	if err := apiruntime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(definition(text).Object, v1, true); err != nil {
		t.Fatal(err)
	}
	scheme.Default(v1)
	crd := &apiextensions.CustomResourceDefinition{}
	if err := scheme.Convert(v1, crd, nil); err != nil {
		t.Fatal(err)
	}
	crd.Status.StoredVersions = []string{"v1"}
	if errs := validation.ValidateCustomResourceDefinition(t.Context(), crd); len(errs) > 0 {
		t.Fatal(errs.ToAggregate())
	}
	s, err := schema.NewStructural(crd.Spec.Validation.OpenAPIV3Schema)
	if err != nil {
		t.Fatal(err)
	}
	rules := cel.NewValidator(s, true, celconfig.PerCallLimit)
	return func(spec string) string {
		var o map[string]any
		if err := yaml.Unmarshal([]byte("spec: {"+spec+"}"), &o); err != nil {
			t.Fatal(err)
		}
		defaulting.Default(o, s)
		if errs, _ := rules.Validate(t.Context(), nil, s, o, nil, celconfig.RuntimeCELCostBudget); len(errs) > 0 {
			return errs.ToAggregate().Error()
		}
		return ""
	}
}

func checkValidation(t *testing.T, admit func(string) string, specs map[string]string) {
	t.Helper()
	for spec, want := range specs {
		if got := admit(spec); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", spec, got, want)
		}
	}
}

func TestAddressPoolCRD_Validation(t *testing.T) {
	admit := newValidator(t, addressPoolCRDYAML)
	for in, good := range map[string]bool{
		"192.0.2.100-192.0.2.120": true, " 192.0.2.100 - 192.0.2.120 ": true, "192.0.2.128/28": true, "192.0.2.7": true, "2001:db8::/64": true,
		"192.0.2.100-120": false, "192.0.2.0/33": false, "lots": false, "": false, "192.0.2.1-192.0.2.2-192.0.2.3": false,
	} {
		want := "write 192.0.2.100-192.0.2.120"
		if good {
			want = ""
		}
		checkValidation(t, admit, map[string]string{fmt.Sprintf("addresses: [%q]", in): want})
	}
	checkValidation(t, admit, map[string]string{
		`announce: [BGP], bgp: {communities: ["65535:65281", "4200000000:1:2"]}`: "",
		`announce: [BGP], bgp: {communities: ["65536:1"]}`:                       "two numbers",
		`announce: [BGP], bgp: {communities: [no-export]}`:                       "two numbers",
		`bgp: {localPreference: 5}`:                                              "no effect",
	})
}

func TestBGPPeerCRD_Validation(t *testing.T) {
	checkValidation(t, newValidator(t, bgpPeerCRDYAML), map[string]string{
		`address: 10.0.0.1, sourceAddress: 10.0.0.2`:                    "",
		`address: "fd00::1"`:                                            "",
		`address: router`:                                               "the router's address",
		`address: "fe80::1"`:                                            "link-local",
		`address: "fd00::1", sourceAddress: 10.0.0.2`:                   "family",
		`nodeSelector: {matchExpressions: [{key: rack, operator: In}]}`: "have values",
	})
}

func TestEnsureCRDs_ReplacesOnlyOlderCRDs(t *testing.T) {
	for had, want := range map[string]int{"1": crdVersion(definition(addressPoolCRDYAML)), "99": 99} {
		c, old := &controller{dynamic: fakePoolClient(nil)}, definition(addressPoolCRDYAML)
		old.SetAnnotations(map[string]string{crdVersionAnnotation: had})
		client := c.dynamic.Resource(crdsGVR)
		_, err := client.Create(t.Context(), old, metav1.CreateOptions{})
		if err = errors.Join(err, c.ensureCRDs(t.Context())); err != nil {
			t.Fatal(err)
		}
		if now, err := client.Get(t.Context(), old.GetName(), metav1.GetOptions{}); err != nil || crdVersion(now) != want {
			t.Errorf("stored version %s: got %v, %v; want version %d", had, now, err, want)
		}
		if _, err := client.Get(t.Context(), "bgppeers."+pool.Group, metav1.GetOptions{}); err != nil {
			t.Error(err)
		}
	}
}

func TestAddressPoolCRD_PrintsProblemByDefault(t *testing.T) {
	var crd apiextensionsv1.CustomResourceDefinition
	if err := yaml.Unmarshal(addressPoolCRDYAML, &crd); err != nil {
		t.Fatal(err)
	}
	for _, c := range crd.Spec.Versions[0].AdditionalPrinterColumns {
		if c.JSONPath == ".status.problem" && c.Priority == 0 {
			return
		}
	}
	t.Error("got no default printer column for .status.problem, want one")
}
