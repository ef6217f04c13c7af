package writeroutes

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/jsonmergepatch"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"sigs.k8s.io/randfill"
)

// generator makes the requests for one object.
type generator struct {
	*rand.Rand
	kind    schema.GroupVersionKind
	configs map[string]map[string]any // the usual one of each manager
}

type testRequest struct {
	method, contentType, query, userAgent string
	body                                  []byte
}

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// newObject uses few distinct values, so that list keys are often equal, duplicated or empty.
func (g generator) newObject(maxItems int, texts ...string) object {
	o := must(legacyscheme.Scheme.New(g.kind)).(object)
	randfill.NewWithSeed(g.Int64()).NilChance(0.5).NumElements(0, maxItems).MaxDepth(14).Funcs(
		func(s *string, c randfill.Continue) { *s = texts[c.Intn(len(texts))] },
		func(n *int32, c randfill.Continue) { *n = c.Int31n(3) },
		func(q *apiresource.Quantity, c randfill.Continue) { q.SetMilli(c.Int63n(3) * 500) },
		func(v *intstr.IntOrString, c randfill.Continue) { *v = intstr.Parse([]string{"1", "a"}[c.Intn(2)]) },
		func(e *runtime.RawExtension, _ randfill.Continue) { e.Raw = []byte(`{"b":1,"a":{}}`) },
		func(*[]metav1.ManagedFieldsEntry, randfill.Continue) {},
	).Fill(o)
	o.GetObjectKind().SetGroupVersionKind(g.kind)
	o.SetName(objectName)
	o.SetNamespace(objectName)
	o.SetUID(objectUID)
	return o
}

func (g generator) newDocument(maxItems int) map[string]any {
	return must(runtime.DefaultUnstructuredConverter.ToUnstructured(g.newObject(maxItems, "", "a", "b", "<é>")))
}

// create uses protobuf, which can hold strings that JSON cannot.
func (g generator) create() testRequest {
	texts := []string{"", "a", "b", "c"}
	if g.oneIn(4) {
		texts = append(texts, "\xff")
	}
	return testRequest{http.MethodPost, runtime.ContentTypeProtobuf, "", "manager-0/v1", encodeForStorage(g.newObject(2, texts...), g.kind)}
}

type patchOperation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value"`
}

// mutate changes one value of document, usually deep inside and to the value that donor has there.
func (g generator) mutate(document, donor map[string]any, path string) patchOperation {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(document)), maps.Keys(donor))
	keys = slices.DeleteFunc(keys, func(key string) bool { return (key == "kind" || key == "apiVersion") && path == "" && !g.oneIn(20) })
	slices.Sort(keys)
	key := "unknown"
	if len(keys) > 0 && !g.oneIn(50) {
		key = keys[g.IntN(len(keys))]
	}
	path += "/" + key
	empty := any(nil)
	switch old := document[key].(type) {
	case map[string]any:
		if other, _ := donor[key].(map[string]any); !g.oneIn(8) {
			return g.mutate(old, other, path)
		}
		empty = map[string]any{}
	case []any:
		if operation, ok := g.mutateItem(old, donor[key], path); ok {
			return operation
		}
		empty = []any{}
	}
	value, ok := donor[key]
	if g.oneIn(8) {
		value, ok = empty, true
	}
	if !ok {
		delete(document, key)
		return patchOperation{Op: "remove", Path: path}
	}
	document[key] = runtime.DeepCopyJSONValue(value)
	return patchOperation{"add", path, value}
}

func (g generator) mutateItem(list []any, donor any, path string) (patchOperation, bool) {
	if len(list) == 0 || g.oneIn(3) {
		return patchOperation{}, false
	}
	i := g.IntN(len(list))
	item, ok := list[i].(map[string]any)
	if !ok || g.oneIn(8) {
		slices.Reverse(list)
		return patchOperation{"add", path, runtime.DeepCopyJSONValue(list)}, true
	}
	var other map[string]any
	if others, _ := donor.([]any); len(others) > 0 {
		other, _ = others[0].(map[string]any)
	}
	return g.mutate(item, other, fmt.Sprint(path, "/", i)), true
}

// next returns a write to the object whose JSON is live.
func (g generator) next(live []byte) testRequest {
	manager := []string{"manager-0", "manager-0", "kubectl", fmt.Sprint("manager-", g.IntN(20))}[g.IntN(4)]
	r := testRequest{method: http.MethodPatch, userAgent: manager + "/v1", query: []string{"", "", "fieldValidation=Strict", "fieldValidation=Ignore"}[g.IntN(4)]}
	if g.oneIn(3) {
		r.contentType, r.body = string(types.ApplyYAMLPatchType), g.nextConfig(manager)
		r.query += fmt.Sprintf("&fieldManager=%s&force=%t", manager, !g.oneIn(4))
		return r
	}
	var document map[string]any
	check(utiljson.Unmarshal(live, &document))
	donor, operations := g.newDocument(2), []patchOperation{}
	for range g.IntN(3) {
		operations = append(operations, g.mutate(document, donor, ""))
	}
	changed := must(json.Marshal(document))
	switch g.IntN(4) {
	case 0:
		if metadata, ok := document["metadata"].(map[string]any); ok && g.oneIn(3) {
			metadata["managedFields"] = [][]any{nil, nil, {}, {map[string]any{}}}[g.IntN(4)]
		}
		r.method, r.contentType, r.body = http.MethodPut, runtime.ContentTypeJSON, must(json.Marshal(document))
	case 1:
		r.contentType, r.body = string(types.JSONPatchType), must(json.Marshal(operations))
	case 2:
		r.contentType, r.body = string(types.MergePatchType), mergePatch(live, changed)
	default:
		r.contentType, r.body = string(types.StrategicMergePatchType), g.strategicPatch(live, changed)
	}
	return r
}

func mergePatch(live, changed []byte) []byte {
	patch, err := jsonmergepatch.CreateThreeWayJSONMergePatch(live, changed, live)
	if err != nil {
		return changed
	}
	return patch
}

// strategicPatch usually has directives, unless upstream cannot create it, as for a list item without its key.
func (g generator) strategicPatch(live, changed []byte) (patch []byte) {
	defer func() {
		if recover() != nil {
			patch = mergePatch(live, changed)
		}
	}()
	if g.oneIn(4) { // People write patches without directives.
		return mergePatch(live, changed)
	}
	return must(strategicpatch.CreateTwoWayMergePatch(live, changed, must(legacyscheme.Scheme.New(g.kind))))
}

// nextConfig returns a manager's usual configuration with few changes or none.
func (g generator) nextConfig(manager string) []byte {
	if g.configs[manager] == nil || g.oneIn(10) {
		g.configs[manager] = g.newDocument(1)
		if manager == "kubectl" {
			g.configs[manager]["metadata"].(map[string]any)["annotations"] = map[string]any{corev1.LastAppliedConfigAnnotation: "{}"}
		}
	}
	config := runtime.DeepCopyJSON(g.configs[manager])
	for range g.IntN(4) - 1 {
		g.mutate(config, g.newDocument(1), "")
	}
	return must(json.Marshal(config))
}

// varyManagers gives an entry a removed API version or no time, as an earlier release could have left it.
func (g generator) varyManagers(live object) {
	entries := live.GetManagedFields()
	switch {
	case len(entries) == 0:
	case g.oneIn(20):
		entries[g.IntN(len(entries))].APIVersion = schema.GroupVersion{Group: g.kind.Group, Version: "v0"}.String()
	case g.oneIn(10):
		entries[g.IntN(len(entries))].Time = nil
	}
}
