package apiserver_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"
	"k8s.io/client-go/rest"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

type bodySender struct {
	client *http.Client
	host   string
}

func newBodySender(t *testing.T) bodySender {
	t.Helper()
	admin := start(t).as(t, "admin", "system:masters")
	client, err := rest.HTTPClientFor(admin)
	if err != nil {
		t.Fatal(err)
	}
	return bodySender{client: client, host: admin.Host}
}

func (s bodySender) send(t rapid.TB, method, path, contentType string, body io.Reader) (status int, response []byte) {
	t.Helper()
	if !strings.Contains(path, "?") {
		path += "?dryRun=All&fieldManager=test"
	}
	request, err := http.NewRequest(method, s.host+path, body)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", contentType)
	answer, err := s.client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if response, err = io.ReadAll(answer.Body); err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, response
}

const limitedResources = "/apis/limits.example.com/v1/gadgets"

func installLimitedResources(t *testing.T, s bodySender) {
	t.Helper()
	crds := apiextensions.NewForConfigOrDie(start(t).as(t, "admin", "system:masters")).ApiextensionsV1().CustomResourceDefinitions()
	ctx := testContext(t)
	crd, err := crds.Create(ctx, parsed[apiextensionsv1.CustomResourceDefinition](t, `
metadata: {name: gadgets.limits.example.com}
spec:
  group: limits.example.com
  scope: Cluster
  names: {plural: gadgets, kind: Gadget}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: &part {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {numbers: {type: array, items: {type: integer}}}}
          status: *part`), metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := crds.Delete(context.WithoutCancel(ctx), crd.Name, metav1.DeleteOptions{}); err != nil {
			t.Error(err)
		}
		poll.Until(t, within, "the CRD is gone", func() bool {
			_, err := crds.Get(context.WithoutCancel(ctx), crd.Name, metav1.GetOptions{})
			return apierrors.IsNotFound(err)
		})
	})
	poll.UntilNoError(t, within, "the custom resource is served", func() error {
		if status, _ := s.send(t, http.MethodGet, limitedResources, "", nil); status != http.StatusOK {
			return fmt.Errorf("got the status %d", status)
		}
		return nil
	})
}

// drawBodyPastALimit returns a body, and a part of the message that refuses it.
func drawBodyPastALimit(t *rapid.T, isYAML bool) (body, want string) {
	shapes := []string{"nesting", "values", "paths"}
	if isYAML {
		shapes = append(shapes, "aliases", "merges", "later document", "tags")
	}
	long, count := strings.Repeat("x", rapid.IntRange(20_000, 400_000).Draw(t, "length")), rapid.IntRange(200, 400).Draw(t, "count")
	switch rapid.SampledFrom(shapes).Draw(t, "shape") {
	case "nesting":
		return strings.Repeat(`{"a":`, count) + "1" + strings.Repeat("}", count), "levels deep"
	case "values":
		return `{` + strings.Repeat(`"a":0,`, 250_000) + `"a":0}`, "keys and values"
	case "paths":
		return strings.Repeat(`{"`+long[:1000]+`": `, 100) + "[" + repeated(5*count, "0") + "]" + strings.Repeat("}", 100), "the paths"
	case "aliases":
		return "a: &a " + long + "\nb: [" + strings.Repeat("*a,", count) + "]", testyaml.Expands
	case "merges":
		return "a: &a {k: " + long + "}\nb:\n" + strings.Repeat("- <<: *a\n", count), testyaml.Expands
	case "later document":
		return "a: 1\n---\n" + testyaml.Aliases(), testyaml.Expands
	}
	return "%TAG !e! !" + long + "\n---\na:\n" + strings.Repeat("- !e!a x\n", count), "%TAG"
}

func TestProperty_RequestBodyPastALimitIsRefusedBeforeDecoding(t *testing.T) {
	s := newBodySender(t)
	installLimitedResources(t, s)
	const core = "/api/v1/namespaces/default/"
	creates := []string{
		core + "configmaps", core + "pods", core + "events", core + "pods/a/binding", core + "pods/a/eviction", core + "serviceaccounts/a/token",
		"/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
		"/apis/apiregistration.k8s.io/v1/apiservices", limitedResources,
	}
	objects := []string{
		core + "configmaps/a", core + "pods/a", core + "pods/a/status", "/api/v1/nodes/a/status", "/api/v1/namespaces/default/finalize",
		"/apis/apps/v1/namespaces/default/deployments/a/scale", "/apis/coordination.k8s.io/v1/namespaces/default/leases/a", limitedResources + "/a",
	}
	wholeTypes := []string{"application/yaml", "Application/YAML; charset=utf-8", "application/json", ""}
	patchTypes := []string{"application/apply-patch+yaml", "application/apply-patch+yaml; charset=utf-8", "application/merge-patch+json"}
	type route struct {
		method              string
		paths, contentTypes []string
	}
	routes := []route{
		{method: http.MethodPost, paths: creates, contentTypes: wholeTypes},
		{method: http.MethodPut, paths: objects, contentTypes: wholeTypes},
		{method: http.MethodPatch, paths: objects, contentTypes: patchTypes},
		{method: http.MethodDelete, paths: []string{core + "configmaps/a", core + "configmaps", limitedResources + "/a"}, contentTypes: wholeTypes},
	}
	property.Check(t, 120, func(t *rapid.T) {
		r := rapid.SampledFrom(routes).Draw(t, "route")
		path, contentType := rapid.SampledFrom(r.paths).Draw(t, "path"), rapid.SampledFrom(r.contentTypes).Draw(t, "content type")
		text, want := drawBodyPastALimit(t, strings.Contains(strings.ToLower(contentType), "yaml"))
		var body io.Reader = strings.NewReader(text)
		if rapid.Bool().Draw(t, "without a length") {
			body = io.MultiReader(body)
		}
		var status int
		var response []byte
		allocated := testalloc.Bytes(func() { status, response = s.send(t, r.method, path, contentType, body) })
		if status != http.StatusRequestEntityTooLarge || !strings.Contains(string(response), want) {
			t.Fatalf("got the status %d with %.300s, want 413 with %q", status, response, want)
		}
		if allowed := testalloc.Allowance(64 << 20); allocated > allowed {
			t.Fatalf("got %d MiB of allocations, want at most %d MiB", allocated>>20, allowed>>20)
		}
	})
}

func protobufField(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

func protobufPod(spec string) string {
	return "k8s\x00" + protobufField(1, protobufField(1, "v1")+protobufField(2, "Pod")) + protobufField(2, protobufField(2, spec))
}

// drawCostlyPod returns a small pod that would decode to far more than its size, and a part of the message that refuses it.
func drawCostlyPod(t *rapid.T, contentType string) (body, want string) {
	isProtobuf, want := strings.Contains(contentType, "protobuf"), "items together"
	var containers string
	if rapid.Bool().Draw(t, "many items") {
		count := rapid.IntRange(50_001, 120_000).Draw(t, "containers")
		if isProtobuf {
			return protobufPod(strings.Repeat(protobufField(2, ""), count)), want
		}
		containers = repeated(count, rapid.SampledFrom([]string{"{}", "null", "0"}).Draw(t, "container"))
	} else {
		want = "exponent"
		quantity := rapid.StringMatching(` ?[+-]?[1-9](\.5)?([eE][+-]?[1-9][0-9]{3,5}|0{1000}Ki)`).Draw(t, "quantity")
		if isProtobuf {
			limit := protobufField(1, "cpu") + protobufField(2, protobufField(1, quantity))
			return protobufPod(protobufField(2, protobufField(8, protobufField(1, limit)))), want
		}
		if rapid.Bool().Draw(t, "escaped") {
			quantity = fmt.Sprintf(`\u%04x%s`, quantity[0], quantity[1:])
		}
		containers = `{"name":"a","resources":{"limits":{"cpu":"` + quantity + `"}}}`
	}
	body = podWith("a", `"containers":[`+containers+`]`)
	switch {
	case strings.Contains(contentType, "yaml"):
		return "# This is not JSON.\n" + body, want
	case strings.Contains(contentType, "cbor"):
		var decoded map[string]any
		if err := json.Unmarshal([]byte(body), &decoded); err != nil {
			t.Fatal(err)
		}
		encoded, err := cbor.Marshal(decoded)
		if err != nil {
			t.Fatal(err)
		}
		return string(encoded), want
	}
	return body, want
}

func TestProperty_RequestBodyThatDecodesToFarMoreIsRefused(t *testing.T) {
	s := newBodySender(t)
	installLimitedObjects(t, s)
	wholeTypes := []string{"application/json", "application/yaml", "application/cbor", "application/vnd.kubernetes.protobuf"}
	patchTypes := []string{mergePatch, "application/strategic-merge-patch+json", "application/apply-patch+yaml", "application/apply-patch+cbor"}
	routes := []limitedRequest{
		{method: http.MethodPost, path: limitedNamespace + "pods"},
		{method: http.MethodPost, path: "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"},
		{method: http.MethodPost, path: "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"},
		{method: http.MethodPut, path: limitedNamespace + "pods/a/status"},
		{method: http.MethodPatch, path: limitedNamespace + "pods/a"},
		{method: http.MethodDelete, path: limitedResources + "/a"},
	}
	property.Check(t, 60, func(t *rapid.T) {
		r, contentTypes := rapid.SampledFrom(routes).Draw(t, "route"), wholeTypes
		if r.method == http.MethodPatch {
			contentTypes = patchTypes
		}
		r.contentType, r.wantStatus, r.maxMiB = rapid.SampledFrom(contentTypes).Draw(t, "content type"), http.StatusRequestEntityTooLarge, 64
		r.body, r.wantText = drawCostlyPod(t, r.contentType)
		s.check(t, r)
	})
}

func TestRequestBody_CRDIsNotExpandedUnderAnotherContentType(t *testing.T) {
	s := newBodySender(t)
	for _, contentType := range []string{"application/json", "application/vnd.kubernetes.protobuf", "text/plain"} {
		testalloc.WantRefusal(t, "status 4", 64, func() error {
			status, _ := s.send(t, http.MethodPost, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", contentType, strings.NewReader(testyaml.Aliases()))
			return fmt.Errorf("status %d", status)
		})
	}
}

func TestRequestBody_OrdinaryAliasesAreExpanded(t *testing.T) {
	s, value := newBodySender(t), strings.Repeat("x", 300_000)
	body := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, labels: &l {k: v}}\ndata: {<<: *l, a: &a " + value + ", b: *a}"
	for _, c := range []struct{ method, path, contentType string }{
		{method: http.MethodPost, path: "/api/v1/namespaces/default/configmaps", contentType: "application/yaml"},
		{method: http.MethodPatch, path: "/api/v1/namespaces/default/configmaps/a", contentType: "application/apply-patch+yaml"},
	} {
		status, response := s.send(t, c.method, c.path, c.contentType, strings.NewReader(body))
		var got corev1.ConfigMap
		if err := json.Unmarshal(response, &got); err != nil || status != http.StatusCreated || got.Data["b"] != value || got.Data["k"] != "v" {
			t.Errorf("%s: got the status %d with %.300s, want the expanded ConfigMap", c.contentType, status, response)
		}
	}
}

func TestRequestBody_PastTheSizeLimitIsRefused(t *testing.T) {
	body := testyaml.Aliases() + "#" + strings.Repeat("x", 3<<20)
	s := newBodySender(t)
	for _, path := range []string{"/api/v1/namespaces/default/configmaps", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"} {
		testalloc.WantRefusal(t, "status 413", 64, func() error {
			status, _ := s.send(t, http.MethodPost, path, "application/yaml", strings.NewReader(body))
			return fmt.Errorf("status %d", status)
		})
	}
}
