package apiserver_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const (
	crdsPath       = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	acceptTable    = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
	acceptMetadata = ";as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
)

// installGizmos defines Gizmos in a new group. Their version v2 has no printer columns and no defaults.
func installGizmos(t *testing.T, c *cluster, group string) {
	t.Helper()
	resp, body := ask(t, c, http.MethodPost, crdsPath, "application/json", "application/yaml", strings.ReplaceAll(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: gizmos.GROUP, labels: {group: GROUP}}
spec:
  group: GROUP
  scope: Cluster
  names: {plural: gizmos, kind: Gizmo}
  versions:
  - name: v1
    served: true
    storage: true
    selectableFields: [{jsonPath: .spec.nodeName}]
    additionalPrinterColumns:
    - {name: Node, type: string, jsonPath: .spec.nodeName, description: a node}
    - {name: Ready, type: string, jsonPath: '.spec.parts[?(@.name=="a")].size', priority: 1}
    - {name: Number, type: number, jsonPath: .spec.free.n}
    - {name: Text, type: string, jsonPath: .spec.free.text}
    - {name: Since, type: date, jsonPath: .spec.free.since}
    - {name: Size, type: integer, jsonPath: '.spec.parts[0].size'}
    - {name: App, type: string, jsonPath: .metadata.labels.app}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        x-kubernetes-preserve-unknown-fields: true
        properties:
          spec:
            type: object
            properties:
              nodeName: {type: string, default: nowhere}
              free: {type: object, x-kubernetes-preserve-unknown-fields: true}
              embedded: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
              parts: {type: array, items: {type: object, properties: {name: {type: string}, size: {type: integer, default: 1}}}}
  - name: v2
    served: true
    storage: false
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            x-kubernetes-preserve-unknown-fields: true
            properties:
              embedded: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
`, "GROUP", group))
	if resp.StatusCode != http.StatusCreated {
		t.Fatalf("create the CRD: %s", body)
	}
	poll.UntilNoError(t, within, "Gizmos are served", func() error {
		return c.admin(t).RESTClient().Get().AbsPath("/apis", group, "v1/gizmos").Do(t.Context()).Error()
	})
}

// randomGizmo returns stored JSON. Most parts are as an API server writes them, so that shapes recur. Decoding changes the others.
func randomGizmo(rng *rand.Rand, group, name string) string {
	anyOf := func(choices ...string) string { return choices[rng.IntN(len(choices))] }
	mostly := func(usual string, unusual ...string) string {
		if rng.IntN(10) > 0 {
			return usual
		}
		return anyOf(unusual...)
	}
	text := func() string {
		return mostly(anyOf(`"a"`, `""`, `"\u003cü\u003e \"\n"`), `"<raw>"`, `"a\u0026b"`, `"\u0000\\"`, `"\u0061"`, `"\u2028"`, "\"\u2028\"", `"\ud800"`, `null`)
	}
	time := func() string {
		return mostly(`"2001-02-03T04:05:06Z"`, `"2001-02-03T04:05:06.5+01:00"`, `"0001-01-01T00:00:00Z"`, `null`, `"never"`)
	}
	fields := mostly(`{"f:spec":{".":{},"k:{\"name\":\"a\"}":{},"k:{\"name\":\"a-b\"}":{}}}`, `{"f:b":{},"f:a":{}}`, `{ }`, `null`)
	metadata := `{"annotations":` + mostly(`{"note":`+text()+`}`, `{}`, `null`) + `,"creationTimestamp":` + time() +
		mostly(``, `,"deletionGracePeriodSeconds":0,"deletionTimestamp":`+time(), `,"finalizers":[]`, `,"finalizers":["a/b"]`, `,"extra":1`) +
		mostly(`,"generation":3`, ``, `,"generation":0`, `,"generation":"3"`) + `,"labels":` + mostly(anyOf(`{"app":"a"}`, `{"app":"b"}`), `{}`, `{"app":1}`) +
		`,"managedFields":[{"fieldsType":"FieldsV1","fieldsV1":` + fields + `,"manager":"m","operation":"Apply","time":` + time() + `}],"name":"` + name + `"` +
		mostly(``, `,"ownerReferences":[{"controller":false,"name":"o"}]`, `,"resourceVersion":"7"`) + `,"uid":"u"}`
	number := mostly(anyOf(`1`, `0.5`, `-9007199254740993`, `1e+21`), `1.0`, `1e3`, `-0`, `9223372036854775808`)
	embedded := mostly(`{"kind":"A","metadata":{"creationTimestamp":`+time()+`,"name":`+anyOf(`"a"`, `""`)+`}}`, `{"kind":1}`, `{"metadata":{"extra":1}}`)
	spec := `{"embedded":` + embedded + `,"free":{"n":` + number + `,"since":` + mostly(time(), `5`, `""`, `"null"`, `"2999-01-01T00:00:00Z"`, `["2001-02-03T04:05:06Z"]`) + `,"text":` + text() + `}` +
		mostly(`,"nodeName":`+anyOf(`"a"`, `"b"`), ``, `,"nodeName":null`, `,"nodeName":"a","nodeName":"b"`) +
		`,"parts":` + mostly(`[{"name":"a","size":2}]`, `[{"name":"a"}]`, `[]`, `null`, `[{"name":"a","pruned":true,"size":2}]`) + mostly(``, `,"pruned":1`) + `}`
	return `{"apiVersion":"` + group + mostly(`/v1"`, `/v2"`) + mostly(``, `,"data":true`) + `,"kind":"Gizmo","metadata":` + metadata + `,"spec":` + spec + "}\n"
}

// The parameter pretty makes upstream decode, convert and encode each object.
func TestCustomReads_MatchUpstream(t *testing.T) {
	const group, count = "reads.example.com", 400
	c, rng := start(t), rand.New(rand.NewPCG(1, 0))
	api := c.admin(t).RESTClient()
	installGizmos(t, c, group)
	for i := range count {
		name := fmt.Sprintf("g%03d", i)
		defer c.storeRaw(t, group+"/gizmos/"+name, randomGizmo(rng, group, name))()
	}
	compare := func(path, accept, query string) []byte {
		t.Helper()
		path += fmt.Sprintf("?resourceVersionMatch=Exact&resourceVersion=%d&%s", c.store.Revision(), query)
		gotResponse, got := ask(t, c, http.MethodGet, path, accept, "", "")
		wantResponse, want := ask(t, c, http.MethodGet, path+"&pretty=false", accept, "", "")
		if gotResponse.StatusCode != http.StatusOK || wantResponse.StatusCode != http.StatusOK || !bytes.Equal(got, want) {
			at := 0
			for at < min(len(got), len(want)) && got[at] == want[at] {
				at++
			}
			t.Fatalf("%s as %s differs at byte %d:\n got %s %.500q\nwant %s %.500q", path, accept, at, gotResponse.Status, got[max(at-250, 0):], wantResponse.Status, want[max(at-250, 0):])
		}
		return want
	}
	compareWatch := func(path, listAccept string) {
		t.Helper()
		var list struct{ Items []json.RawMessage }
		requireNoError(t, json.Unmarshal(compare(path, listAccept, ""), &list))
		stream, err := api.Get().AbsPath(path).SetHeader("Accept", strings.Replace(listAccept, "List", "", 1)).Param("watch", "true").Stream(testContext(t))
		requireNoError(t, err)
		defer stream.Close()
		events := bufio.NewReader(stream)
		for _, item := range list.Items {
			if got, err := events.ReadString('\n'); got != `{"type":"ADDED","object":`+string(item)+"}\n" {
				t.Fatalf("watch %s as %s: got %s and the error %v, want the object %s", path, listAccept, got, err, item)
			}
		}
	}
	compareAll := func() {
		for _, path := range []string{"/apis/" + group + "/v1/gizmos", "/apis/" + group + "/v2/gizmos"} {
			compareWatch(path, "application/json")
			compareWatch(path, "application/json"+acceptMetadata)
			compare(path, "application/vnd.kubernetes.protobuf"+acceptMetadata, "")
			for _, query := range []string{"limit=50", "includeObject=Metadata", "includeObject=Object", "includeObject=None"} {
				compare(path, acceptTable, query)
			}
		}
	}
	v1 := "/apis/" + group + "/v1/gizmos"

	// Selectors come first, while no object has been decoded.
	type gizmoList struct {
		Items []struct {
			Metadata metav1.ObjectMeta
			Spec     struct{ NodeName string }
		}
	}
	var byLabel, byField, all gizmoList
	requireNoError(t, json.Unmarshal(compare(v1, "application/json", "labelSelector=app%3Da"), &byLabel))
	requireNoError(t, json.Unmarshal(compare(v1, "application/json", "fieldSelector=spec.nodeName%3Dnowhere"), &byField))
	requireNoError(t, json.Unmarshal(compare(v1, "application/json", ""), &all))
	withLabel, withField := 0, 0
	for _, item := range all.Items {
		if item.Metadata.Labels["app"] == "a" {
			withLabel++
		}
		if item.Spec.NodeName == "nowhere" {
			withField++
		}
	}
	if len(all.Items) != count || len(byLabel.Items) != withLabel || len(byField.Items) != withField || withField == 0 {
		t.Errorf("got %d objects, %d by label and %d by field, want %d, %d and %d", len(all.Items), len(byLabel.Items), len(byField.Items), count, withLabel, withField)
	}
	compareAll()

	requireNoError(t, api.Patch(types.JSONPatchType).AbsPath(crdsPath, "gizmos."+group).Body([]byte(`[
		{"op":"add","path":"/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/added","value":{"type":"string","default":"new default"}},
		{"op":"replace","path":"/spec/versions/0/additionalPrinterColumns/0/jsonPath","value":".spec.added"}]`)).Do(t.Context()).Error())
	poll.UntilNoError(t, within, "the table has the new column and default", func() error {
		if _, body := ask(t, c, http.MethodGet, v1+"?limit=5", acceptTable, "", ""); !bytes.Contains(body, []byte(`,"new default",`)) {
			return fmt.Errorf("got %s", body)
		}
		return nil
	})
	compareAll()
	compare(crdsPath, acceptTable, "labelSelector=group%3D"+group)

	// Upstream prints the elements of a field named items instead of the object.
	defer c.storeRaw(t, group+"/gizmos/list", `{"apiVersion":"`+group+`/v1","items":[{"metadata":{"name":"x"}},{"metadata":{"name":"y"}}],"kind":"Gizmo","metadata":{"generation":1,"name":"list"}}`)()
	compare(v1, acceptTable, "")

	defer c.storeRaw(t, group+"/gizmos/broken", `{"apiVersion":"`+group+`/v1","kind":"Gizmo","metadata":{"generation":1,"name":"broken"},"spec":{"embedded":{"metadata":"text"}}}`)()
	for _, accept := range []string{"application/json", "application/json" + acceptMetadata, acceptTable} {
		if resp, body := ask(t, c, http.MethodGet, v1, accept, "", ""); resp.StatusCode != http.StatusInternalServerError {
			t.Errorf("a list as %s with an undecodable object: got %s and %.200s, want status 500", accept, resp.Status, body)
		}
	}
}

func TestTable_AgeAdvances(t *testing.T) {
	const group = "ages.example.com"
	c := start(t)
	installGizmos(t, c, group)
	maps(t, c, "ages", 1)
	if resp, body := ask(t, c, http.MethodPost, "/apis/"+group+"/v2/gizmos", "application/json", "application/json",
		`{"apiVersion":"`+group+`/v2","kind":"Gizmo","metadata":{"name":"a"}}`); resp.StatusCode != http.StatusCreated {
		t.Fatalf("create a Gizmo: %s", body)
	}
	for _, path := range []string{"/api/v1/namespaces/ages/configmaps", "/apis/" + group + "/v1/gizmos"} {
		cells := func() string { return fmt.Sprint(tableOf(t, c, path).Rows[0].Cells) }
		first := cells()
		poll.UntilNoError(t, within, "the age changes in "+path, func() error {
			if cells() == first {
				return fmt.Errorf("still got %s", first)
			}
			return nil
		})
	}
}
