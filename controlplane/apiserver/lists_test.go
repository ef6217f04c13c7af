package apiserver_test

import (
	"bytes"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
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
		accepts := []string{runtime.ContentTypeJSON, runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON}
		if slices.Contains([]string{"ways", "services", "clusterroles"}, filepath.Base(path)) { // All resources would take too long.
			accepts = append(accepts, runtime.ContentTypeYAML)
		}
		for _, accept := range accepts {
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

// Upstream folds long lines, picks a style for each string, and cannot convert some characters to YAML at all.
func TestList_YAMLMatchesUpstreamEncoder(t *testing.T) {
	const namespace, path = "yaml", "/api/v1/namespaces/yaml/configmaps"
	c := start(t)
	maps(t, c, namespace, 1)
	create := func(name, text string) {
		object := &corev1.ConfigMap{Name: name, Annotations: map[string]string{"text": text}, Data: map[string]string{"text": text}}
		_, err := c.admin(t).CoreV1().ConfigMaps(namespace).Create(testContext(t), object, metav1.CreateOptions{})
		requireNoError(t, err)
	}
	compare := func(query string, wantStatus int) {
		gotResponse, got := ask(t, c, http.MethodGet, path+query, runtime.ContentTypeYAML, "", "")
		_, want := ask(t, c, http.MethodGet, path+query+"&pretty=false", runtime.ContentTypeYAML, "", "")
		if gotResponse.StatusCode != wantStatus || !bytes.Equal(got, want) {
			t.Fatalf("%s: got %s with %.2000q, want %d with %.2000q", query, gotResponse.Status, got, wantStatus, want)
		}
	}
	exactly := func() string {
		return fmt.Sprintf("?resourceVersionMatch=Exact&resourceVersion=%d", c.store.Revision())
	}
	create("a", "\nitems: []\n\n")
	create("b", strings.Repeat("A response of this size is compressed. ", 4000))
	compare(exactly(), http.StatusOK)
	compare(exactly()+"&limit=1", http.StatusOK)
	create("c", "\x7f")
	compare(exactly(), http.StatusInternalServerError)
	requireNoError(t, c.admin(t).CoreV1().ConfigMaps(namespace).Delete(testContext(t), "c", metav1.DeleteOptions{}))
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
