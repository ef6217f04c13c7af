package apiserver_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

const (
	limitedNamespace = "/api/v1/namespaces/limits/"
	mergePatch       = "application/merge-patch+json"
	jsonPatch        = "application/json-patch+json"
	omittedErrors    = "more are not shown"
)

// repeated joins count copies of text with commas, and replaces # in each by its number.
func repeated(count int, text string) string {
	items := make([]string, count)
	for i := range items {
		items[i] = strings.ReplaceAll(text, "#", fmt.Sprint(i))
	}
	return strings.Join(items, ",")
}

func podWith(name, spec string) string {
	return `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"` + name + `"},"spec":{` + spec + `}}`
}

func gadgetWith(name, spec string) string {
	return `{"apiVersion":"limits.example.com/v1","kind":"Gadget","metadata":{"name":"` + name + `"},"spec":` + spec + `}`
}

// installLimitedObjects stores objects with the name a, for the requests that change one.
func installLimitedObjects(t *testing.T, s bodySender) {
	t.Helper()
	installLimitedResources(t, s)
	client := start(t).admin(t).RESTClient()
	const labels = `{"a":"a"}`
	const template = `"containers":[{"name":"a","image":"a","env":[{"name":"a","value":"1e-20000000"}],"resources":{"limits":{"cpu":1}}}]`
	for _, object := range []struct{ path, body string }{
		{path: "/api/v1/namespaces", body: `{"metadata":{"name":"limits"}}`},
		{path: limitedNamespace + "serviceaccounts", body: `{"metadata":{"name":"default"}}`},
		{path: limitedNamespace + "configmaps", body: `{"metadata":{"name":"a"}}`},
		{path: limitedNamespace + "pods", body: podWith("a", template)},
		{path: limitedResources, body: gadgetWith("a", "{}")},
		{path: "/apis/apps/v1/namespaces/limits/deployments", body: `{"metadata":{"name":"a"},"spec":{"selector":{"matchLabels":` + labels +
			`},"template":{"metadata":{"labels":` + labels + `},"spec":{` + template + `}}}}`},
	} {
		var status int
		err := client.Post().AbsPath(object.path).SetHeader("Content-Type", "application/json").Body([]byte(object.body)).
			Do(context.WithoutCancel(t.Context())).StatusCode(&status).Error()
		if err != nil && status != http.StatusConflict { // An earlier test has stored it.
			t.Fatal(err)
		}
	}
	poll.UntilNoError(t, within, "admission knows the ServiceAccount", func() error {
		if status, response := s.send(t, http.MethodPost, limitedNamespace+"pods", "", strings.NewReader(podWith("b", template))); status != 201 {
			return fmt.Errorf("got the status %d with %s", status, response)
		}
		return nil
	})
}

// limitedRequest is a dry run with its expected answer.
type limitedRequest struct {
	method, path, contentType, body string
	wantStatus                      int
	wantText                        string
	maxMiB                          uint64
}

func (s bodySender) check(t rapid.TB, r limitedRequest) {
	t.Helper()
	var status int
	var response []byte
	allocated := testalloc.Bytes(func() { status, response = s.send(t, r.method, r.path, r.contentType, strings.NewReader(r.body)) })
	if status != r.wantStatus || !strings.Contains(string(response), r.wantText) {
		t.Errorf("%s %.100s: got the status %d with %.300s, want %d with %q", r.method, r.path, status, response, r.wantStatus, r.wantText)
	}
	if allowed := testalloc.Allowance(r.maxMiB << 20); allocated > allowed {
		t.Errorf("%s %.100s: got %d MiB of allocations, want at most %d MiB", r.method, r.path, allocated>>20, allowed>>20)
	}
}

func TestValidation_ErrorsAreCutForEveryKind(t *testing.T) {
	s := newBodySender(t)
	installLimitedObjects(t, s)
	groups, _ := start(t).admin(t).Discovery().ServerPreferredResources() // Other tests register APIs that do not answer.
	kinds := 0
	for _, group := range groups {
		for _, resource := range group.APIResources {
			if !slices.Contains(resource.Verbs, "create") || !slices.Contains(resource.Verbs, "watch") ||
				strings.Contains(group.GroupVersion, "example") {
				continue
			}
			path := "/apis/" + group.GroupVersion + "/"
			if group.GroupVersion == "v1" {
				path = "/api/v1/"
			}
			if resource.Namespaced {
				path += "namespaces/limits/"
			}
			body := fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{"name":"b","labels":{%s}}}`,
				group.GroupVersion, resource.Kind, repeated(600, `"!#":""`))
			status, response := s.send(t, http.MethodPost, path+resource.Name, "application/json", strings.NewReader(body))
			var answer metav1.Status
			if err := json.Unmarshal(response, &answer); err != nil || status != http.StatusUnprocessableEntity || len(answer.Details.Causes) > 101 {
				t.Errorf("%s: got the status %d with %d bytes: %.200s; want 422 with at most 101 errors", resource.Name, status, len(response), response)
			}
			kinds++
		}
	}
	if kinds < 50 {
		t.Errorf("got %d kinds from discovery, want at least 50", kinds)
	}
}

func TestProperty_ManyValidationErrorsAreCut(t *testing.T) {
	s := newBodySender(t)
	installLimitedObjects(t, s)
	const deployment = "/apis/apps/v1/namespaces/limits/deployments/a"
	const crd = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/gadgets.limits.example.com"
	// Each body has %s in the place of the invalid elements.
	type shape struct{ method, path, body, element string }
	const badKey, badLabels = `"!#":""`, `{"metadata":{"labels":{%s}}}`
	shapes := []shape{
		{method: http.MethodPost, path: limitedNamespace + "configmaps", body: `{"metadata":{"generateName":"b"},"data":{%s}}`, element: badKey},
		{method: http.MethodPut, path: limitedNamespace + "configmaps/a", body: `{"metadata":{"name":"a"},"data":{%s}}`, element: badKey},
		{method: http.MethodPost, path: limitedNamespace + "pods", body: podWith("b", `"tolerations":[%s]`), element: `{"key":"!#"}`},
		{method: http.MethodPost, path: limitedResources, body: gadgetWith("b", `{"numbers":[%s]}`), element: `"#"`},
		{method: http.MethodPatch, path: limitedResources + "/a/status", body: `{"status":{"numbers":[%s]}}`, element: `"#"`},
		{
			method: http.MethodPatch, path: deployment,
			body: `{"spec":{"selector":{"matchExpressions":[{"key":"a","operator":"In","values":[%s]}]}}}`, element: `"!#"`,
		},
		{method: http.MethodPatch, path: limitedNamespace + "pods/a/status", body: `{"status":{"conditions":[%s]}}`, element: `{"type":"!#"}`},
		{
			method: http.MethodPatch, path: limitedNamespace + "pods/a/ephemeralcontainers",
			body: `{"spec":{"ephemeralContainers":[%s]}}`, element: `{"name":"!#"}`,
		},
		{
			method: http.MethodPatch, path: limitedNamespace + "pods/a/resize",
			body: `{"spec":{"containers":[{"name":"a","resources":{"limits":{%s}}}]}}`, element: `"!#":1`,
		},
		{
			method: http.MethodPut, path: limitedNamespace + "finalize",
			body: `{"metadata":{"name":"limits"},"spec":{"finalizers":[%s]}}`, element: `"!#"`,
		},
		{method: http.MethodPatch, path: crd + "/status", body: `{"status":{"acceptedNames":{"shortNames":[%s]}}}`, element: `"!#"`},
		{method: http.MethodPatch, path: deployment + "/status", body: `{"metadata":{"annotations":{%s}}}`, element: badKey},
	}
	for _, path := range []string{limitedNamespace + "pods/a", limitedResources + "/a", deployment, "/api/v1/namespaces/limits"} {
		shapes = append(shapes, shape{method: http.MethodPatch, path: path, body: badLabels, element: badKey})
	}
	request := func(shape shape, count int) limitedRequest {
		r := limitedRequest{
			method: shape.method, path: shape.path, contentType: "application/json", body: fmt.Sprintf(shape.body, repeated(count, shape.element)),
			wantStatus: http.StatusUnprocessableEntity, wantText: omittedErrors, maxMiB: 32 + uint64(count)/40,
		}
		if shape.method == http.MethodPatch {
			r.contentType = mergePatch
		}
		return r
	}
	for _, shape := range shapes {
		s.check(t, request(shape, 1500))
	}
	property.Check(t, 10, func(t *rapid.T) {
		s.check(t, request(rapid.SampledFrom(shapes).Draw(t, "shape"), rapid.IntRange(600, 9000).Draw(t, "errors")))
	})
}

func TestObjectLimits(t *testing.T) {
	s := newBodySender(t)
	installLimitedObjects(t, s)
	const (
		pods, gadget, deployment = limitedNamespace + "pods", limitedResources + "/a", "/apis/apps/v1/namespaces/limits/deployments/a"
		container                = "/spec/template/spec/containers/0"
		refused                  = http.StatusRequestEntityTooLarge
	)
	post := func(path, body string, status int, text string) limitedRequest {
		return limitedRequest{method: http.MethodPost, path: path, body: body, wantStatus: status, wantText: text, maxMiB: 128}
	}
	patch := func(path, operations string, status int, text string) limitedRequest {
		return limitedRequest{
			method: http.MethodPatch, path: path, contentType: jsonPatch, body: "[" + operations + "]", wantStatus: status, wantText: text, maxMiB: 64,
		}
	}
	list := func(values string, status int, text string) limitedRequest {
		path := limitedNamespace + "configmaps?labelSelector=" + url.QueryEscape("a in ("+values+")")
		return limitedRequest{method: http.MethodGet, path: path, wantStatus: status, wantText: text, maxMiB: 32}
	}
	nested := strings.Repeat(`{"a":`, 120) + "{}" + strings.Repeat("}", 120)
	deepPath := strings.Repeat("/a", 120)
	rule := strings.ReplaceAll(`{"verbs":[*],"apiGroups":[*],"resources":[*],"resourceNames":[*]}`, "*", repeated(20, `"a#"`))
	for name, r := range map[string]limitedRequest{
		"few errors": post(limitedNamespace+"configmaps", `{"metadata":{"name":"b"},"data":{"!":"",`+repeated(3000, `"#":""`)+`}}`,
			422, `is invalid: data[!]`),
		"many valid keys": post(limitedNamespace+"configmaps", `{"metadata":{"name":"b"},"data":{`+repeated(3000, `"#":""`)+`}}`,
			201, `"2999"`),
		"many valid items":  post(limitedResources, gadgetWith("b", `{"numbers":[`+repeated(6000, "#")+`]}`), 201, "5999"),
		"many schema error": post(limitedResources, gadgetWith("b", `{"numbers":[`+repeated(30_000, `""`)+`]}`), 422, "at least"),
		"long merged list":  post(pods, podWith("b", `"containers":[{"env":[`+repeated(10_001, `{"name":"#"}`)+`]}]`), refused, "10000 items"),
		"role": post("/apis/rbac.authorization.k8s.io/v1/namespaces/limits/roles", `{"metadata":{"name":"b"},"rules":[`+rule+`]}`,
			refused, "combinations"),
		"binding": post(pods+"/a/binding", `{"metadata":{"name":"a","labels":{`+repeated(2000, `"!#":""`)+`}}}`,
			refused, "map entries"),
		"review": post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews",
			`{"spec":{"resourceAttributes":{"labelSelector":{"requirements":[`+repeated(2000, "{}")+`]}}}}`, refused, "map entries"),
		"review with many groups": post("/apis/authorization.k8s.io/v1/subjectaccessreviews",
			`{"spec":{"resourceAttributes":{},"groups":[`+repeated(2000, `"#"`)+`]}}`, 201, "allowed"),
		"event": post(limitedNamespace+"events",
			`{"metadata":{"name":"b"},"involvedObject":{"namespace":"limits"},"message":"`+strings.Repeat("x", 70_000)+`"}`, refused, "of text"),
		"page size": post(pods, podWith("b", `"containers":[{"name":"a","resources":{"limits":{"hugepages-1e-20000":1}}}]`),
			refused, "exponent"),
		"medium": post(pods, podWith("b", `"volumes":[{"name":"a","emptyDir":{"medium":"HugePages-1e-20000"}}]`), refused, "exponent"),
		"ordinary page size": post(pods, podWith("b", `"containers":[{"name":"a","image":"a","resources":{"limits":{"cpu":1,"hugepages-2Mi":"2Mi"}}}]`),
			201, "hugepages-2Mi"),
		"size before a resize": post("/api/v1/persistentvolumes",
			`{"metadata":{"name":"b","annotations":{"volume.alpha.kubernetes.io/pre-resize-capacity":"1e-20000"}}}`, refused, "exponent"),
		"scale": patch(deployment+"/scale", `{"op":"add","path":"/metadata/labels","value":{`+repeated(2000, `"!#":""`)+`}}`,
			refused, "map entries"),
		"invalid selector": list(repeated(2000, "-#"), 400, "invalid values"),
		"valid selector":   list(repeated(2000, "#"), 200, "ConfigMapList"),
		"doubling copies": patch(gadget, `{"op":"add","path":"/spec/a","value":[`+repeated(100, "{}")+`]},`+
			repeated(12, `{"op":"copy","from":"/spec/a","path":"/spec/a/-"}`), 422, "rejected"),
		"nesting adds": patch(gadget, `{"op":"add","path":"/spec","value":`+nested+`},{"op":"add","path":"/spec`+deepPath+`","value":`+nested+`}`,
			refused, "levels deep"),
		"nesting moves": patch(gadget, repeated(20, `{"op":"add","path":"/t","value":`+nested+`},{"op":"move","from":"/spec","path":"/t`+deepPath+`"},`+
			`{"op":"move","from":"/t","path":"/spec"}`), refused, "the patch nests"),
		"added quantity": patch(deployment, `{"op":"add","path":"`+container+`/resources/limits","value":{"cpu":"1e-2000000"}}`,
			refused, "exponent"),
		"moved to limits": patch(deployment, `{"op":"copy","from":"`+container+`/env/0/value","path":"`+container+`/resources/limits/cpu"}`,
			400, "only quantities"),
		"copied limits": patch(deployment, `{"op":"copy","from":"`+container+`/resources/limits","path":"`+container+`/resources/requests"}`,
			200, "requests"),
		"number as text": patch(deployment, `{"op":"add","path":"`+container+`/env/0/value","value":"12e45678"}`, 200, "12e45678"),
	} {
		t.Run(name, func(t *testing.T) { s.check(t, r) })
	}
}
