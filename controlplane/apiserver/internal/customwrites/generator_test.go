package customwrites

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/jsonobject"
)

// fields has values, as JSON, for the fields of testdata/schema.yaml. Few values make parts repeat between requests.
var fields = map[string][]string{
	"note":                 {`"a"`, `"<b> & \u2028 é"`},
	"options":              {`{}`, `{"level":2}`, `{"level":3,"tag":"t"}`},
	"metadata.labels":      {`{"a":"1"}`, `{"a":"2","b":"1"}`, `{}`},
	"metadata.finalizers":  {`["example.com/a"]`, `[]`, `[]`},
	"metadata.annotations": {`{}`, `{"a":"1"}`, `{"kubectl.kubernetes.io/last-applied-configuration":"{\"apiVersion\":\"example.com/v1\",\"kind\":\"Widget\",\"spec\":{\"replicas\":1}}"}`},
	"spec.replicas":        {`1`, `2`, `3`},
	"spec.mode":            {`"On"`, `"Off"`},
	"spec.ratio":           {`1`, `1.0`, `0.5`, `null`},
	"spec.size":            {`1`, `"10%"`},
	"spec.class":           {`"a"`},
	"spec.counter":         {`{"value":2}`},
	"spec.selector":        {`{}`, `{"app":"a"}`, `{"app":"a","tier":"b"}`},
	"spec.env":             {`{}`, `{"A":"1"}`, `{"A":"1","B":"long value"}`},
	"spec.hosts":           {`[]`, `["a"]`, `["b","a"]`},
	"spec.ports":           {`[{"name":"a","port":80,"protocol":"TCP"}]`, `[{"name":"b"},{"name":"a","port":81}]`, `[]`},
	"spec.steps":           {`[{"run":"a"}]`, `[{"run":"a","retries":1},{"run":"b","retries":2}]`},
	"spec.source":          {`{"git":"a"}`},
	"spec.values":          {`{}`, `{"a":{"b":[1,{"c":null}],"d":{}}}`, `{"a":1,"e":null}`},
	"spec.template":        {`{"apiVersion":"v1","kind":"Pod"}`, `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","creationTimestamp":null},"spec":{}}`},
	"status.replicas":      {`0`, `1`, `4`},
	"status.phase":         {`"Pending"`, `"Ready"`},
	"status.conditions":    {`[]`, `[{"type":"A","status":"True"}]`, `[{"type":"B"},{"type":"A","status":"False"}]`},
}

// oddFields has values that are invalid, or that get a warning or special treatment.
var oddFields = map[string][]string{
	"kind":                       {`"Gadget"`, `null`},
	"apiVersion":                 {`"example.com/v2"`, `"other.com/v1"`},
	"unknown":                    {`{"a":1}`, `1`},
	"Kind":                       {`{}`, `"Other"`},
	"spec":                       {`null`, `{}`, `"text"`},
	"status":                     {`null`, `{}`},
	"options":                    {`null`, `{"level":null}`},
	"metadata.unknown":           {`1`},
	"metadata.labels":            {`{"not valid":"1"}`, `{"a":1}`},
	"metadata.finalizers":        {`["unqualified"]`},
	"metadata.resourceVersion":   {`"2"`},
	"metadata.creationTimestamp": {`null`},
	"metadata.ownerReferences":   {`[{"apiVersion":"v1","kind":"A","name":"a","uid":"1"},{"apiVersion":"v1","kind":"A","name":"a","uid":"1"}]`},
	"metadata.annotations":       {`{"admit":"mutate"}`, `{"admit":"corrupt"}`, `{"admit":"clear"}`, `{"admit":"refuse"}`},
	"metadata.managedFields": {`[]`, `[{}]`, `[{"manager":1}]`, `[{"manager":"x","operation":"Update","apiVersion":"example.com/v1","fieldsType":"FieldsV1","fieldsV1":{"f:spec":1}}]`,
		`[{"manager":"x","operation":"Apply","apiVersion":"example.com/v2","fieldsType":"FieldsV1","fieldsV1":{"f:spec":{"f:replicas":{}},"f:metadata":{"f:managedFields":{}}}}]`},
	"spec.unknown":      {`1`, `null`},
	"spec.replicas":     {`-1`, `9`, `"1"`, `1.5`, `null`},
	"spec.mode":         {`"Other"`, `null`},
	"spec.class":        {`"b"`},
	"spec.counter":      {`{"value":1}`, `{"value":5}`, `{}`},
	"spec.env":          {`{"A":"bad"}`, `{"A":1}`, `{"A":null}`},
	"spec.hosts":        {`["a","a"]`, `["A"]`, `[null]`},
	"spec.ports":        {`[{"name":"a","port":13}]`, `[{"name":"a"},{"name":"a","port":1}]`, `[{"port":1}]`, `[{"name":"a","unknown":1}]`},
	"spec.source":       {`{}`, `{"git":"a","url":"https://example.com"}`, `{"url":"no URL"}`},
	"spec.template":     {`{"kind":"Pod"}`, `{"apiVersion":"v1","kind":"Pod","metadata":{"unknown":1}}`, `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a/b"}}`},
	"status.replicas":   {`9`, `-1`},
	"status.phase":      {`"Other"`},
	"status.conditions": {`[{"type":"A","status":"Final"}]`, `[{"type":"A"},{"type":"A"}]`},
}

// generator makes the requests of several clients that write to a few objects.
type generator struct {
	*rand.Rand
	versions []string
	// current returns the JSON of an object, which is a Status if it does not exist.
	current func(path string) []byte
	history []call
}

func (g *generator) setField(object map[string]any, table map[string][]string, path string) {
	value := json.RawMessage(pick(g.Rand, table[path]...))
	parentName, name, isNested := strings.Cut(path, ".")
	if !isNested {
		object[path] = value
		return
	}
	parent, ok := object[parentName].(map[string]any)
	if !ok {
		parent = map[string]any{}
		object[parentName] = parent
	}
	parent[name] = value
}

// edit sets up to count fields with the prefix, and sometimes an odd one.
func (g *generator) edit(object map[string]any, prefix string, count int) map[string]any {
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(fields)), func(path string) bool { return !strings.HasPrefix(path, prefix) })
	for range g.IntN(count + 1) {
		g.setField(object, fields, pick(g.Rand, paths...))
	}
	if g.IntN(4) == 0 {
		g.setField(object, oddFields, pick(g.Rand, slices.Sorted(maps.Keys(oddFields))...))
	}
	return object
}

func (g *generator) next() call {
	if len(g.history) > 0 && g.IntN(5) == 0 {
		return pick(g.Rand, g.history[max(len(g.history)-4, 0):]...)
	}
	c := g.newCall()
	g.history = append(g.history, c)
	return c
}

func (g *generator) newCall() call {
	version, name := pick(g.Rand, g.versions...), pick(g.Rand, "a", "b")
	collection := version + "/namespaces/ns/widgets"
	c := call{method: http.MethodPatch, path: collection + "/" + name, contentType: "application/json"}
	object := map[string]any{"apiVersion": "example.com/" + version, "kind": "Widget", "metadata": map[string]any{"name": name}}
	subresource, prefix := "", ""
	if g.IntN(3) == 0 {
		subresource, prefix = "/status", pick(g.Rand, "status", "status", "")
	} else {
		g.setField(object, fields, "spec.replicas")
	}
	query := "?fieldManager=" + pick(g.Rand, "one", "one", "two", "kubectl") +
		pick(g.Rand, "", "", "", "", "", "", "&dryRun=All", "&fieldValidation=Strict", "&fieldValidation=Ignore", "&pretty=true")

	switch n := g.IntN(40); {
	case n < 2:
		return call{method: http.MethodDelete, path: c.path}
	case n < 3:
		return call{method: http.MethodGet, path: pick(g.Rand, c.path, collection)}
	case n < 6:
		c.path += "/scale" + query
		c.body = fmt.Sprintf(`{"apiVersion":"autoscaling/v1","kind":"Scale","metadata":{"name":%q},"spec":{"replicas":%d}}`, name, pick(g.Rand, 1, 2, 3, 9, -1))
		if c.contentType = pick(g.Rand, "application/json", "application/merge-patch+json", "application/apply-patch+yaml"); c.contentType == "application/json" {
			c.method = http.MethodPut
		}
		return c
	case n < 8:
		c.contentType, c.path = "application/json-patch+json", c.path+subresource+query
		c.body = fmt.Sprintf(`[{"op":"remove","path":%q}]`, pick(g.Rand, "/spec/ports/0", "/spec/env", "/status", "/metadata/finalizers", "/metadata/annotations"))
		return c
	case n < 12:
		c.method, c.path, subresource = http.MethodPost, collection, ""
		g.edit(object, "", 12)
	case n < 19:
		c.method = http.MethodPut
		if live, err := jsonobject.Parse(g.current(c.path)); err == nil && live.Content["kind"] == "Widget" {
			object = live.Content
			delete(object["metadata"].(map[string]any), "uid") // It differs between the servers.
		}
		g.edit(object, prefix, 2)
	case n < 26:
		c.contentType, object = "application/merge-patch+json", g.edit(map[string]any{}, prefix, 2)
	default:
		c.contentType = "application/apply-patch+yaml"
		query += pick(g.Rand, "", "&force=true", "&force=true")
		g.edit(object, prefix, 8)
	}
	c.path += subresource + query
	c.body = string(must(json.Marshal(object)))
	g.varyFormat(&c)
	return c
}

func (g *generator) varyFormat(c *call) {
	switch g.IntN(50) {
	case 0:
		c.body = string(must(yaml.JSONToYAML([]byte(c.body))))
		c.contentType = strings.Replace(c.contentType, "application/json", "application/yaml", 1)
	case 1:
		c.body = `{"note":"first","note":"second",` + c.body[1:]
	case 2:
		c.body = c.body[:len(c.body)-1]
	case 3:
		c.accept = pick(g.Rand, "application/yaml", "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1", "text/plain")
	case 4:
		c.contentType = pick(g.Rand, c.contentType+"; charset=utf-8", "application/strategic-merge-patch+json")
	case 5:
		c.path = strings.Replace(c.path, "/namespaces/ns", "", 1)
	}
}
