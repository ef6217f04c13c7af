package openapidocs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset/fake"
	"k8s.io/apiextensions-apiserver/pkg/client/informers/externalversions"
	listers "k8s.io/apiextensions-apiserver/pkg/client/listers/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/controller/openapiv3"
	"k8s.io/apiserver/pkg/server/mux"
	"k8s.io/client-go/tools/cache"
	"k8s.io/kube-openapi/pkg/handler3"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func randomSchema(r *rand.Rand, depth int) apiextensionsv1.JSONSchemaProps {
	s := apiextensionsv1.JSONSchemaProps{Description: fmt.Sprintf("<%d> & ü", r.IntN(1000)), Nullable: r.IntN(5) == 0}
	switch kind := r.IntN(4); {
	case depth > 0 && kind == 0:
		s.Type, s.Items = "array", &apiextensionsv1.JSONSchemaPropsOrArray{Schema: new(randomSchema(r, depth-1))}
	case depth > 0:
		s.Type, s.Properties = "object", map[string]apiextensionsv1.JSONSchemaProps{}
		for i := range 1 + r.IntN(3) {
			s.Properties[fmt.Sprint("field", i)] = randomSchema(r, r.IntN(depth))
		}
	case kind == 0:
		s.XIntOrString = true
	case kind == 1:
		s.Type, s.Maximum, s.Default = "integer", new(float64(r.IntN(100))), &apiextensionsv1.JSON{Raw: []byte("0")}
	default:
		s.Type, s.XValidations = "string", apiextensionsv1.ValidationRules{{Rule: "self != ''"}}
	}
	return s
}

func randomCRD(r *rand.Rand, group, kind string) *apiextensionsv1.CustomResourceDefinition {
	plural := strings.ToLower(kind) + "s"
	crd := &apiextensionsv1.CustomResourceDefinition{Name: plural + "." + group}
	crd.Spec.Group, crd.Spec.Names = group, apiextensionsv1.CustomResourceDefinitionNames{Plural: plural, Kind: kind, ListKind: kind + "List"}
	crd.Spec.Scope = []apiextensionsv1.ResourceScope{apiextensionsv1.ClusterScoped, apiextensionsv1.NamespaceScoped}[r.IntN(2)]
	crd.Status.Conditions = []apiextensionsv1.CustomResourceDefinitionCondition{{Type: apiextensionsv1.Established, Status: apiextensionsv1.ConditionTrue}}
	for i, name := range []string{"v1", "v2"}[:1+r.IntN(2)] {
		version := apiextensionsv1.CustomResourceDefinitionVersion{Name: name, Served: i == 0 || r.IntN(3) > 0, Schema: &apiextensionsv1.CustomResourceValidation{
			OpenAPIV3Schema: &apiextensionsv1.JSONSchemaProps{Type: "object", Properties: map[string]apiextensionsv1.JSONSchemaProps{"spec": randomSchema(r, 3)}},
		}}
		if r.IntN(2) == 0 {
			version.SelectableFields = []apiextensionsv1.SelectableField{{JSONPath: ".spec.field0"}}
			version.Subresources = &apiextensionsv1.CustomResourceSubresources{
				Status: &apiextensionsv1.CustomResourceSubresourceStatus{}, Scale: &apiextensionsv1.CustomResourceSubresourceScale{},
			}
		}
		crd.Spec.Versions = append(crd.Spec.Versions, version)
	}
	return crd
}

func serveCRDs(t *testing.T, release string, crds ...*apiextensionsv1.CustomResourceDefinition) (http.Handler, cache.Indexer) {
	paths, indexer := mux.NewPathRecorderMux("ours"), cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	for _, crd := range crds {
		must(t, indexer.Add(crd))
	}
	must(t, InstallCRDs(paths, nil, nil, listers.NewCustomResourceDefinitionLister(indexer), release))
	return paths, indexer
}

func indexOf(t *testing.T, h http.Handler) map[string]handler3.OpenAPIV3DiscoveryGroupVersion {
	var index handler3.OpenAPIV3Discovery
	must(t, json.Unmarshal(get(h, v3Path, nil).Body.Bytes(), &index))
	return index.Paths
}

func TestCRDs_DocumentsEqualThoseOfUpstreamController(t *testing.T) {
	r, client := rand.New(rand.NewPCG(86, 0)), fake.NewSimpleClientset() //nolint:staticcheck // The fake with field management lacks the schema of CRDs.
	var crds []*apiextensionsv1.CustomResourceDefinition
	for i := range 16 {
		crd := randomCRD(r, fmt.Sprintf("group%d.example.com", r.IntN(5)), fmt.Sprint("Kind", i))
		if r.IntN(6) == 0 {
			crd.Status.Conditions = nil
		}
		must(t, client.Tracker().Add(crd))
		crds = append(crds, crd)
	}
	factory, service, upstream := externalversions.NewSharedInformerFactory(client, 0), handler3.NewOpenAPIService(), mux.NewPathRecorderMux("upstream")
	must(t, service.RegisterOpenAPIV3VersionedService(v3Path, upstream))
	go openapiv3.NewController(factory.Apiextensions().V1().CustomResourceDefinitions()).Run(service, t.Context().Done())
	factory.Start(t.Context().Done())

	ours, _ := serveCRDs(t, "v1", crds...)
	index := indexOf(t, ours)
	poll.UntilNoError(t, time.Minute, "upstream has the same documents", func() error {
		if got, want := slices.Sorted(maps.Keys(index)), slices.Sorted(maps.Keys(indexOf(t, upstream))); len(got) == 0 || !slices.Equal(got, want) {
			return fmt.Errorf("got the paths %v, want %v", got, want)
		}
		for path, entry := range index {
			if got, want := get(ours, entry.ServerRelativeURL, nil), get(upstream, v3Path+"/"+path, nil); !bytes.Equal(got.Body.Bytes(), want.Body.Bytes()) {
				return fmt.Errorf("%s: got %d bytes, want upstream's %d", path, got.Body.Len(), want.Body.Len())
			}
		}
		return nil
	})
	path, protobuf := v3Path+"/"+slices.Min(slices.Collect(maps.Keys(index))), http.Header{"Accept": {protobufType}}
	if got, want := get(ours, path, protobuf), get(upstream, path, protobuf); !bytes.Equal(got.Body.Bytes(), want.Body.Bytes()) {
		t.Errorf("%s: got %d bytes of protobuf, want upstream's %d", path, got.Body.Len(), want.Body.Len())
	}
}

// Clients cache a URL with a hash forever, and may get the index and the document from different peers.
func TestCRDs_HashChangesExactlyWithTheInputs(t *testing.T) {
	const path = "apis/example.com/v1"
	r := rand.New(rand.NewPCG(1, 0))
	crd, sibling := randomCRD(r, "example.com", "Crate"), randomCRD(r, "example.com", "Barrel")
	h, indexer := serveCRDs(t, "v1", crd)
	first := indexOf(t, h)[path]
	labeled, edited := crd.DeepCopy(), crd.DeepCopy()
	labeled.Labels, labeled.Status.StoredVersions = map[string]string{"a": "b"}, []string{"v1"}
	edited.Spec.Versions[0].Schema.OpenAPIV3Schema.Description = "An edit."

	otherPeer, _ := serveCRDs(t, "v1", labeled)
	otherRelease, _ := serveCRDs(t, "v2", crd)
	if indexOf(t, otherPeer)[path] != first || indexOf(t, otherRelease)[path] == first {
		t.Error("want the same hash on another peer, and another hash in another release")
	}
	for _, step := range []struct {
		change *apiextensionsv1.CustomResourceDefinition
		text   string
	}{{edited, "An edit."}, {sibling, "Barrel"}} {
		before := indexOf(t, h)[path].ServerRelativeURL
		get(h, before, nil)
		must(t, indexer.Update(step.change))
		moved := get(h, before, nil)
		if moved.Code != http.StatusMovedPermanently || !strings.Contains(get(h, moved.Header().Get("Location"), nil).Body.String(), step.text) {
			t.Errorf("got status %d for the old hash, want a redirect to a document with %q", moved.Code, step.text)
		}
	}
	must(t, indexer.Delete(edited))
	must(t, indexer.Delete(sibling))
	if got := get(h, v3Path+"/"+path, nil).Code; got != http.StatusNotFound || len(indexOf(t, h)) > 0 {
		t.Errorf("got status %d and the index %v after the deletion, want 404 and no entry", got, indexOf(t, h))
	}
}

func TestCRDs_ConflictDoesNotHideTheGroup(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 0))
	renamed := randomCRD(r, "example.com", "Drum")
	renamed.Spec.Names.Kind = "Crate"
	h, _ := serveCRDs(t, "v1", randomCRD(r, "example.com", "Crate"), renamed, randomCRD(r, "example.com", "Keg"))
	if got := get(h, v3Path+"/apis/example.com/v1", nil).Body.String(); !strings.Contains(got, "/crates") || !strings.Contains(got, "/kegs") {
		t.Errorf("got %.80q, want the paths of crates and kegs", got)
	}
}
