package apiserver_test

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// For every served resource, including a custom resource in two versions, a list that is assembled from already encoded
// items has the same bytes as one from upstream's encoder. The pretty parameter forces upstream's encoder.
func TestList_SplicedMatchesUpstreamEncoder(t *testing.T) {
	c, ctx := start(t), testContext(t)
	cs := c.admin(t)
	version := func(name string, stored bool) apiextensionsv1.CustomResourceDefinitionVersion {
		return apiextensionsv1.CustomResourceDefinitionVersion{Name: name, Served: true, Storage: stored,
			Schema: &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: &apiextensionsv1.JSONSchemaProps{Type: "object", XPreserveUnknownFields: new(true)}}}
	}
	if _, err := apiextensions.NewForConfigOrDie(c.as(t, "admin", "system:masters")).ApiextensionsV1().CustomResourceDefinitions().Create(ctx, &apiextensionsv1.CustomResourceDefinition{
		ObjectMeta: metav1.ObjectMeta{Name: "ways.both.example.com"},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{Group: "both.example.com", Scope: apiextensionsv1.NamespaceScoped,
			Names: apiextensionsv1.CustomResourceDefinitionNames{Plural: "ways", Kind: "Way"}, Versions: []apiextensionsv1.CustomResourceDefinitionVersion{version("v1", true), version("v2", false)}},
	}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		way := fmt.Sprintf(`{"apiVersion":"both.example.com/v1","kind":"Way","metadata":{"name":"w%d","labels":{"n":"%d"}},"spec":{"items":[],"text":"<ü>","large":9007199254740993,"part":0.5}}`, i, i)
		poll.UntilNoError(t, within, "a custom resource is made", func() error {
			return cs.RESTClient().Post().AbsPath("/apis/both.example.com/v1/namespaces/default/ways").SetHeader("Content-Type", runtime.ContentTypeJSON).Body([]byte(way)).Do(ctx).Error()
		})
	}
	paths := []string{"/apis/both.example.com/v1/ways", "/apis/both.example.com/v2/namespaces/default/ways"}
	_, served, _ := cs.Discovery().ServerGroupsAndResources() // other tests leave unavailable API groups behind
	for _, list := range served {
		gv, err := schema.ParseGroupVersion(list.GroupVersion)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list.APIResources {
			if slices.Contains(r.Verbs, "watch") && !strings.Contains(gv.Group, "example") {
				paths = append(paths, map[bool]string{true: "/api/", false: "/apis/"}[gv.Group == ""]+list.GroupVersion+"/"+r.Name)
			}
		}
	}
	if len(paths) < 50 {
		t.Fatalf("only %d resources are served", len(paths))
	}
	at := fmt.Sprint(c.store.Revision())
	defer func() { // a changed CRD may have different defaults, so clients with older objects have to relist
		patch := `[{"op":"add","path":"/spec/versions/0/schema/openAPIV3Schema/properties","value":{"new":{"type":"string","default":"yes"}}}]`
		if err := cs.RESTClient().Patch(types.JSONPatchType).AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ways.both.example.com").Body([]byte(patch)).Do(ctx).Error(); err != nil {
			t.Fatal(err)
		}
		poll.UntilNoError(t, within, "a watch from before the definition changed is refused", func() error {
			b, err := cs.RESTClient().Get().AbsPath(paths[0]).Param("watch", "true").Param("timeoutSeconds", "1").Param("resourceVersion", at).DoRaw(ctx)
			if err == nil && !strings.Contains(string(b), `"code":410`) {
				err = fmt.Errorf("got %q, want status 410", b)
			}
			return err
		})
	}()
	for _, path := range paths {
		for _, accept := range []string{runtime.ContentTypeJSON, runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON} {
			for _, query := range [][2]string{{"limit", "0"}, {"limit", "2"}, {"labelSelector", "n!=1"}} {
				fetch := func(pretty ...string) []byte {
					r := cs.RESTClient().Get().AbsPath(path).SetHeader("Accept", accept).Param("resourceVersion", at).Param("resourceVersionMatch", "Exact").Param(query[0], query[1])
					for _, p := range pretty {
						r = r.Param("pretty", p)
					}
					b, err := r.DoRaw(ctx)
					if err != nil {
						t.Fatalf("%s: %v", path, err)
					}
					return b
				}
				if got, want := fetch(), fetch("false"); !bytes.Equal(got, want) {
					t.Errorf("%s?%v as %s:\n got %.500q\nwant %.500q", path, query, accept, got, want)
				}
			}
		}
	}
}

func TestList_ResponseSizeMetric(t *testing.T) {
	c := start(t)
	sum := func() (bytes float64) {
		families, err := legacyregistry.DefaultGatherer.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if text := m.String(); f.GetName() == "apiserver_response_sizes" && strings.Contains(text, `"clusterroles"`) && strings.Contains(text, `"LIST"`) {
					bytes += m.GetHistogram().GetSampleSum()
				}
			}
		}
		return bytes
	}
	cfg := c.as(t, "admin", "system:masters")
	cfg.DisableCompression = true
	for _, accept := range []string{runtime.ContentTypeJSON, runtime.ContentTypeProtobuf} {
		before := sum()
		b, err := client(t, cfg).RbacV1().RESTClient().Get().Resource("clusterroles").SetHeader("Accept", accept).DoRaw(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		poll.UntilNoError(t, within, "the metric has the list as "+accept, func() error {
			if counted := sum() - before; counted != float64(len(b)) {
				return fmt.Errorf("got %v bytes, want %d", counted, len(b))
			}
			return nil
		})
	}
}

// A cached route must only be reused for paths that differ in nothing but the namespace and name.
func TestCachingRouter_AmbiguousPaths(t *testing.T) {
	c := start(t)
	maps(t, c, "watch", 1)
	admin := c.as(t, "admin", "system:masters")
	for range 2 {
		for _, r := range []struct {
			method, path string
			want         int
		}{
			{http.MethodGet, "/api/v1/namespaces/watch/configmaps/m000", http.StatusOK},
			{http.MethodGet, "/api/v1/namespaces/watch/configmaps/status", http.StatusNotFound},
			{http.MethodGet, "/api/v1/namespaces/watch/configmaps/m000/status", http.StatusNotFound},
			{http.MethodGet, "/api/v1/configmaps/m000", http.StatusNotFound},
			{http.MethodGet, "/api/v1/namespaces/watch", http.StatusOK},
			{http.MethodGet, "/api/v1/namespaces/watch/status", http.StatusOK},
			{http.MethodGet, "/api/v1/watch/namespaces/watch/configmaps/none", http.StatusOK},
			{http.MethodGet, "/api/v1/namespaces/watch/configmaps/none", http.StatusNotFound},
			{http.MethodPost, "/api/v1/namespaces/watch/configmaps/m000", http.StatusMethodNotAllowed},
		} {
			if got := get(t, admin, r.method, r.path); got != r.want {
				t.Errorf("%s %s: got %d, want %d", r.method, r.path, got, r.want)
			}
		}
	}
}
