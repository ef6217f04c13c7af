package customwrites

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/unexported"
)

// schemaEdits are the successive schemas of a test. Stored objects can be invalid under the later ones.
var schemaEdits = []*strings.Replacer{
	strings.NewReplacer(),
	strings.NewReplacer("maxLength: 20", "maxLength: 5", "self.port != 13", "self.port != 81", "enum: [Pending, Ready]", "enum: [Ready]",
		"tag: {type: string}", "tag: {type: string, default: new}", "tier: {type: string}", "zone: {type: string}"),
	strings.NewReplacer("app: {type: string}", "app: {type: integer}", "x-kubernetes-map-type: atomic, ", "",
		"x-kubernetes-list-type: set", "x-kubernetes-list-type: atomic", "self == oldSelf, message: immutable", "size(self) < 3"),
	strings.NewReplacer(),
}

// sortedBytes is for comparing lists of errors, which upstream builds in the random order of its maps.
func sortedBytes(text string) string { return string(slices.Sorted(slices.Values([]byte(text)))) }

// requireSameOutcome sends a request to both servers, and returns the status code.
func requireSameOutcome(t *testing.T, fast, upstream *server, c call) int {
	t.Helper()
	got, want := fast.run(c), upstream.run(c)
	sameBody := got.body == want.body || want.code >= 400 && sortedBytes(got.body) == sortedBytes(want.body)
	if got.code != want.code || !sameBody || !slices.Equal(got.headers, want.headers) {
		t.Fatalf("%+v:\ngot  %d %q %s\nwant %d %q %s", c, got.code, got.headers, got.body, want.code, want.headers, want.body)
	}
	if !slices.Equal(got.storage, want.storage) {
		t.Fatalf("%+v: got the store\n%s\nwant\n%s", c, strings.Join(got.storage, ""), strings.Join(want.storage, ""))
	}
	// Upstream converts for the managers in a random order.
	slices.Sort(got.observed)
	slices.Sort(want.observed)
	if !slices.Equal(got.observed, want.observed) {
		t.Fatalf("%+v: got the calls\n%s\nwant\n%s", c, strings.Join(got.observed, "\n"), strings.Join(want.observed, "\n"))
	}
	return want.code
}

func TestWrites_MatchUpstream(t *testing.T) {
	for seed, tc := range []struct {
		name       string
		versions   []string
		hasWebhook bool
		calls      int // for each schema
	}{
		{name: "storage version", versions: []string{"v1"}, calls: 100},
		{name: "other version", versions: []string{"v2"}, calls: 40},
		{name: "mixed versions", versions: []string{"v0", "v1", "v1", "v1", "v2", "v2"}, calls: 50},
		{name: "conversion webhook", versions: []string{"v1", "v1", "v1", "v2"}, hasWebhook: true, calls: 25},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				crd := newCRD(tc.hasWebhook, schemaEdits[0])
				fast, upstream := newServer(t, crd, true), newServer(t, crd, false)
				g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 86)), versions: tc.versions}
				g.current = func(path string) []byte { return upstream.serve(call{method: http.MethodGet, path: path}).Body.Bytes() }
				successes := 0
				for _, edit := range schemaEdits {
					fast.redefine(t, newCRD(tc.hasWebhook, edit))
					upstream.redefine(t, newCRD(tc.hasWebhook, edit))
					for range tc.calls {
						time.Sleep(time.Duration(g.IntN(2)) * time.Second)
						if requireSameOutcome(t, fast, upstream, g.next()) < 300 {
							successes++
						}
					}
				}
				if least := len(schemaEdits) * tc.calls / 4; successes < least || fast.fastWrites < least {
					t.Errorf("got %d successes and %d fast writes, want at least %d of each", successes, fast.fastWrites, least)
				}
			})
		})
	}
}

const widgets = "v1/namespaces/ns/widgets"

func applyCall(name, spec string) call {
	return call{
		method: http.MethodPatch, path: widgets + "/" + name + "?fieldManager=one", contentType: "application/apply-patch+yaml",
		body: fmt.Sprintf(`{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":%q},"spec":%s}`, name, spec),
	}
}

func mergeCall(path, body string) call {
	return call{method: http.MethodPatch, path: widgets + "/" + path, contentType: "application/merge-patch+json", body: body}
}

func TestWrites_RetryAfterConflictInStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		crd := newCRD(false, schemaEdits[0])
		fast, upstream := newServer(t, crd, true), newServer(t, crd, false)
		requireSameOutcome(t, fast, upstream, applyCall("a", `{"replicas":1}`))
		for i, c := range []call{applyCall("a", `{"replicas":2,"hosts":["one","two"]}`), mergeCall("a/status", `{"status":{"replicas":1}}`)} {
			for _, s := range []*server{fast, upstream} {
				s.duringAdmission = func() { s.serve(mergeCall("a", fmt.Sprintf(`{"spec":{"size":%d}}`, i))) }
			}
			before := fast.fastWrites
			if code := requireSameOutcome(t, fast, upstream, c); code != http.StatusOK || fast.fastWrites != before+3 {
				t.Errorf("got %d after %d attempts of both writes, want 200 after 3", code, fast.fastWrites-before)
			}
		}
	})
}

func TestScale_MatchesUpstreamAfterConflictInStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		crd := newCRD(false, schemaEdits[0])
		fast, upstream := newServer(t, crd, true), newServer(t, crd, false)
		requireSameOutcome(t, fast, upstream, applyCall("a", `{"replicas":1}`))
		ours := unexported.Field[map[string]http.Handler](&unexported.Reader{}, fast.paths, "prefixToHandler")[pathPrefix].(*handler)
		info := &request.RequestInfo{APIGroup: "example.com", APIVersion: "v1", Namespace: "ns", Resource: "widgets", Subresource: "scale"}
		if ours.routeOf(info) == nil {
			t.Fatal("got no route for the scale subresource, want one")
		}
		for i, step := range []struct{ replicas, want int }{{2, http.StatusOK}, {2, http.StatusOK}, {-1, http.StatusUnprocessableEntity}, {3, http.StatusOK}} {
			for _, s := range []*server{fast, upstream} {
				s.duringAdmission = func() { s.serve(mergeCall("a", fmt.Sprintf(`{"spec":{"size":%d}}`, i))) }
			}
			if code := requireSameOutcome(t, fast, upstream, mergeCall("a/scale", fmt.Sprintf(`{"spec":{"replicas":%d}}`, step.replicas))); code != step.want {
				t.Errorf("%+v: got %d", step, code)
			}
		}
	})
}

func TestWrites_RecordedPassDoesNotCoverTransition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		crd := newCRD(false, schemaEdits[0])
		fast, upstream := newServer(t, crd, true), newServer(t, crd, false)
		for _, step := range []struct {
			name          string
			counter, want int
		}{
			{"a", 1, http.StatusCreated}, {"b", 1, http.StatusCreated}, {"a", 1, http.StatusOK}, {"a", 5, http.StatusOK}, {"a", 5, http.StatusOK},
			{"a", 1, http.StatusUnprocessableEntity}, {"c", 5, http.StatusUnprocessableEntity},
		} {
			c := applyCall(step.name, fmt.Sprintf(`{"replicas":1,"counter":{"value":%d}}`, step.counter))
			if code := requireSameOutcome(t, fast, upstream, c); code != step.want {
				t.Errorf("%+v: got %d", step, code)
			}
		}
	})
}

// Each value follows one that has been recorded as unchanged, and is sent twice so that it can be recorded itself.
func TestWrites_RecordedMetadataDoesNotCoverOddValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		crd := newCRD(false, schemaEdits[0])
		fast, upstream := newServer(t, crd, true), newServer(t, crd, false)
		requireSameOutcome(t, fast, upstream, applyCall("a", `{"replicas":1}`))
		for _, field := range []struct {
			format string
			values []string
		}{
			{`"generation":%s`, []string{`3`, `9223372036854775807`, `0`, `-1`, `1.0`, `1.5`, `"1"`, `null`}},
			{`"resourceVersion":%s`, []string{`"7"`, `"<é>"`, `""`, `1`, `null`}},
			{`"managedFields":[{"manager":"m","operation":"Update","fieldsV1":{"f:spec":{}},"time":%s}]`, []string{
				`"2020-02-03T04:05:06Z"`, `"9999-12-31T23:59:59Z"`, `"0000-01-01T00:00:00Z"`, `"0001-01-01T00:00:00Z"`,
				`"2020-02-03T04:05:06+01:00"`, `"2020-02-03T04:05:06.5Z"`, `"2020-02-03T4:05:06Z"`, `"noon"`, `""`, `1`, `null`,
			}},
		} {
			for _, value := range field.values {
				for replicas := range 2 { // The audit event has the decoded request.
					requireSameOutcome(t, fast, upstream, call{
						method: http.MethodPost, path: widgets + "?dryRun=All", contentType: "application/json",
						body: fmt.Sprintf(`{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"b",%s},"spec":{"replicas":%d}}`, fmt.Sprintf(field.format, value), replicas+1),
					})
				}
			}
		}
	})
}

func TestWrites_TerminatingCRDRefusesCreation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		crd := newCRD(false, schemaEdits[0])
		fast, upstream := newServer(t, crd, true), newServer(t, crd, false)
		requireSameOutcome(t, fast, upstream, applyCall("a", `{"replicas":1}`))
		requireSameOutcome(t, fast, upstream, applyCall("b", `{"replicas":1}`))
		crd.DeletionTimestamp = new(metav1.Now())
		fast.redefine(t, crd)
		upstream.redefine(t, crd)
		if code := requireSameOutcome(t, fast, upstream, applyCall("c", `{"replicas":1}`)); code != http.StatusForbidden {
			t.Errorf("got %d, want 403", code)
		}
	})
}

func TestWrites_GeneratedNameKeepsManagedFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fast := newServer(t, newCRD(false, schemaEdits[0]), true)
		fast.run(applyCall("a", `{"replicas":1}`))
		got := fast.run(call{method: http.MethodPost, path: widgets, contentType: "application/json",
			body: `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"generateName":"w-"},"spec":{"replicas":1}}`})
		if got.code != http.StatusCreated || fast.fastWrites != 1 || !strings.Contains(got.body, `"f:generateName":{}`) {
			t.Errorf("got %d after %d fast writes with %s, want the managed fields of a new object", got.code, fast.fastWrites, got.body)
		}
	})
}

func TestPlaceholderGuard_RefusesHiddenFieldSets(t *testing.T) {
	object := &unstructured.Unstructured{}
	object.SetManagedFields([]metav1.ManagedFieldsEntry{{FieldsV1: metav1.NewFieldsV1(`{"f:spec":{}}`)}})
	guard, hidden := placeholderGuard{unstructured.UnstructuredJSONScheme}, hiddenFieldSets{}
	hidden.hide(object)
	if text, err := runtime.Encode(guard, object); err == nil {
		t.Errorf("got %s, want an error", text)
	}
	hidden.restore(object)
	if text, err := runtime.Encode(guard, object); err != nil || !strings.Contains(string(text), "f:spec") {
		t.Errorf("got %s (%v), want the restored set", text, err)
	}
}
