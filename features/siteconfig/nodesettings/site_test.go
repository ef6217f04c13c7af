package nodesettings

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestSettings_HaveTheKeysAndTypesOfNodedYAML(t *testing.T) {
	for key, l := range leaves {
		site, node := reflect.TypeFor[Settings]().FieldByIndex(l.site), reflect.TypeFor[config.Config]().FieldByIndex(l.config)
		if site.Tag.Get("json") != node.Tag.Get("json")+",omitzero" || site.Type != node.Type && site.Type != reflect.PointerTo(node.Type) {
			t.Errorf("%s: got %s with %s, want the key and the type of %s with %s", key, site.Type, site.Tag, node.Type, node.Tag)
		}
	}
}

func toJSON(t rapid.TB, text string) json.RawMessage {
	value, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func decode(t rapid.TB, text string) Site {
	site, err := Decode(toJSON(t, text))
	if err != nil {
		t.Fatal(err)
	}
	return site
}

func TestSite_JSONKeepsZeroValuesAndOmitsTheRest(t *testing.T) {
	for text, want := range map[string]string{
		"{settings: {proxy: {}, maxPods: null}, overrides: []}":                                          `{}`,
		"settings: {seccompDefault: false, podPidsLimit: 0, evictionHard: {}, systemReserved: {cpu: 1}}": `{"settings":{"podPidsLimit":0,"systemReserved":{"cpu":"1"},"evictionHard":{},"seccompDefault":false}}`,
	} {
		if got, err := json.Marshal(decode(t, text)); err != nil || string(got) != want {
			t.Errorf("%s: got %s and %v, want %s", text, got, err, want)
		}
	}
}

func TestCheck_NamesTheKey(t *testing.T) {
	const soft = "evictionSoft: {memory.available: 500Mi}, evictionSoftGracePeriod: {memory.available: 1m}"
	for text, want := range map[string]string{
		"settings: {maxPods: 0}":                            "nodes.settings.maxPods: ",
		"settings: {nodeIP: 192.0.2.1}":                     `nodes: unknown field "settings.nodeIP"`,
		"settings: {proxy: {mode: none}}":                   "nodes.settings.proxy.mode: none",
		"settings: {systemReserved: {memory: 512m}}":        "nodes.settings.systemReserved.memory: ",
		"settings: {evictionHard: {nodefs.available: 90%}}": "nodes.settings.evictionHard: ",
		"settings: {evictionSoft: {}}":                      "nodes.settings.evictionSoft: write it together",
		"overrides: [{settings: {maxPods: 5}}]":             "nodes.overrides[0].labels: ",
		"overrides: [{labels: {a b: c}}]":                   "nodes.overrides[0].labels: ",
		"overrides: [{labels: {a: b}, settings: {logLevel: loud}}, {labels: {a: b}, settings: {logLevel: info}}]":                      "nodes.overrides[0].settings.logLevel: ",
		"overrides: [{labels: {a: b}, settings: {evictionHard: {memory.available: 1Gi}}}, {labels: {c: d}, settings: {" + soft + "}}]": "nodes.overrides[1].settings.evictionSoft: ",
		"overrides: [" + strings.Repeat("{labels: {a: b}},", maxOverrides+1) + "]":                                                     "nodes.overrides: ",
	} {
		if err := Check(toJSON(t, text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want an error that begins with %q", text, err, want)
		}
	}
}

// layer has JSON values by dotted key.
type layer map[string]string

func (l layer) String() string {
	var top, proxy []string
	for _, key := range slices.Sorted(maps.Keys(l)) {
		if inner, isProxy := strings.CutPrefix(key, "proxy."); isProxy {
			proxy = append(proxy, inner+": "+l[key])
		} else {
			top = append(top, key+": "+l[key])
		}
	}
	return "{" + strings.Join(append(top, "proxy: {"+strings.Join(proxy, ", ")+"}"), ", ") + "}"
}

var independentValues = map[string][]string{
	"maxPods":              {"1", "110", "250"},
	"podPidsLimit":         {"-1", "0", "100"},
	"seccompDefault":       {"true", "false"},
	"systemReserved":       {"{}", `{"cpu":"1"}`, `{"memory":"1Gi"}`},
	"allowedUnsafeSysctls": {"[]", `["net.core.somaxconn"]`, `["kernel.msg*","kernel.sem"]`},
	"proxy.mode":           {`"nftables"`, `"ipvs"`},
	"proxy.masqueradeAll":  {"true", "false"},
}

func drawLayer(t *rapid.T, choices map[string][]string) layer {
	l := layer{}
	for _, key := range slices.Sorted(maps.Keys(choices)) {
		if rapid.Bool().Draw(t, "has "+key) {
			l[key] = rapid.SampledFrom(choices[key]).Draw(t, key)
		}
	}
	if _, hasSoft := l["evictionSoft"]; hasSoft {
		l["evictionSoftGracePeriod"] = `{"memory.available":"1m"}`
	}
	return l
}

func labelMaps(minimum int) *rapid.Generator[map[string]string] {
	return rapid.MapOfN(rapid.SampledFrom([]string{"a", "b", "c"}), rapid.SampledFrom([]string{"", "x"}), minimum, 3)
}

// drawSite returns the text of a section, and a model of its values for a node.
func drawSite(t *rapid.T, choices map[string][]string) (string, func(nodeLabels map[string]string) layer) {
	base, selectors := drawLayer(t, choices), rapid.SliceOfN(labelMaps(1), 0, 4).Draw(t, "selectors")
	var layers []layer
	var overrides []string
	for i, selector := range selectors {
		layers = append(layers, drawLayer(t, choices))
		text, _ := json.Marshal(selector)
		overrides = append(overrides, fmt.Sprintf("{labels: %s, settings: %s}", text, layers[i]))
	}
	return fmt.Sprintf("{settings: %s, overrides: [%s]}", base, strings.Join(overrides, ", ")), func(nodeLabels map[string]string) layer {
		result := maps.Clone(base)
		for i, selector := range selectors {
			all := maps.Clone(nodeLabels)
			if maps.Copy(all, selector); maps.Equal(all, nodeLabels) {
				maps.Copy(result, layers[i])
			}
		}
		return result
	}
}

func TestProperty_DefaultThenSiteThenOverridesThenTheFile(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		text, model := drawSite(t, independentValues)
		nodeLabels, own := labelMaps(0).Draw(t, "labels"), drawLayer(t, independentValues)
		merged := model(nodeLabels)
		maps.Copy(merged, own)
		want, err := config.Parse([]byte(merged.String()))
		if err != nil {
			t.Fatal(err)
		}
		file, err := config.Parse([]byte(own.String()))
		if err != nil {
			t.Fatal(err)
		}
		before, _ := json.Marshal(file)
		got, err := decode(t, text).Resolve(nodeLabels).Values.Apply(file)
		if keys := config.Changed(want, got); err != nil || len(keys) > 0 {
			t.Fatalf("got the error %v and other values for %v, want those of %s", err, keys, merged)
		}
		if after, _ := json.Marshal(file); string(after) != string(before) {
			t.Fatalf("the file's configuration has changed from %s to %s", before, after)
		}
	})
}

func TestProperty_NodedLoadsWhatThePeerAccepts(t *testing.T) {
	choices := map[string][]string{
		"maxPods":      {"1", "50", "110", "250", "0"},
		"evictionHard": {"{}", `{"memory.available":"200Mi"}`, `{"memory.available":"1Gi"}`},
		"evictionSoft": {`{"memory.available":"2Gi"}`, `{"memory.available":"500Mi"}`},
	}
	accepted := 0
	property.Check(t, 200, func(t *rapid.T) {
		text, model := drawSite(t, choices)
		if Check(toJSON(t, text)) != nil {
			return
		}
		accepted++
		for combination := range 27 {
			nodeLabels := map[string]string{}
			for key, digit := range map[string]int{"a": combination % 3, "b": combination / 3 % 3, "c": combination / 9} {
				if digit > 0 {
					nodeLabels[key] = strings.Repeat("x", digit-1)
				}
			}
			if c, err := config.Parse([]byte(model(nodeLabels).String())); err != nil || c.Doubts != nil {
				t.Fatalf("the labels %v: got %v and the doubts %v, want neither", nodeLabels, err, c.Doubts)
			}
		}
	})
	if accepted < 20 {
		t.Errorf("the peer accepted %d sections, want at least 20", accepted)
	}
}

func TestApply_ToleratesTheDoubtsOfTheFile(t *testing.T) {
	file, err := config.Parse([]byte("capacity: {memory: 512m}\nmaxPods:\n"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := (Values{"maxPods": []byte("7")}).Apply(file); err != nil || got.MaxPods != 7 || got.Doubts == nil {
		t.Errorf("got %d pods, %v and the doubts %v; want 7 pods and the file's doubts", got.MaxPods, err, got.Doubts)
	}
}

func TestAddToFeed_RefusesWhatCannotBeSent(t *testing.T) {
	var s nodefeed.Settings
	if err := AddToFeed([]byte("{"), &s); err == nil || s.Nodes != nil {
		t.Errorf("got %v and %v, want an error and no section", err, s.Nodes)
	}
	if err := AddToFeed([]byte(`{"later":1}`), &s); err != nil || s.Nodes == nil {
		t.Errorf("got %v and %v, want the section of a later release", err, s.Nodes)
	}
}

func TestProgress_ComparesEachReportWithTheNodesLabels(t *testing.T) {
	site := decode(t, "overrides: [{labels: {big: x}, settings: {maxPods: 250}}]")
	big := map[string]string{"big": "x"}
	digest, refusal := site.Resolve(big).Values.Digest(), Refusal{Keys: []string{"maxPods"}, Reason: "too many"}
	node := func(name string, labels map[string]string, ready v1.ConditionStatus, report Report) *v1.Node {
		n := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}, Status: v1.NodeStatus{Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: ready}}}}
		if text, _ := json.Marshal(report); report.Digest != "" {
			n.Annotations = map[string]string{ReportAnnotation: string(text)}
		}
		return n
	}
	got := site.Progress([]*v1.Node{
		node("unaffected", nil, v1.ConditionTrue, Report{}),
		node("applied", big, v1.ConditionTrue, Report{Digest: digest}),
		node("silent", big, v1.ConditionTrue, Report{}),
		node("relabelled", nil, v1.ConditionTrue, Report{Digest: digest, Refusals: []Refusal{refusal}}),
		node("off", big, v1.ConditionUnknown, Report{}),
		node("refusing", big, v1.ConditionTrue, Report{Digest: digest, Refusals: []Refusal{refusal}}),
		node("own", big, v1.ConditionTrue, Report{Digest: digest, OwnKeys: []string{"maxPods"}}),
	})
	want := Progress{Pending: []string{"relabelled", "silent"}, Offline: []string{"off"},
		Failed: []NodeRefusal{{Node: "refusing", Refusal: refusal}}, Own: []NodeKeys{{Node: "own", Keys: []string{"maxPods"}}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	var out strings.Builder
	if err := got.Conclude(&out); err == nil || !strings.Contains(err.Error(), "node refusing") || !strings.Contains(out.String(), "2 nodes (relabelled, silent)") {
		t.Errorf("got %v and %q, want the refusal and the pending nodes", err, &out)
	}
	if err := (Progress{Pending: got.Pending, Own: got.Own}).Conclude(&out); err != nil {
		t.Errorf("got %v without a refusal, want no error", err)
	}
	problems := health.Messages(health.Problems(got.Warnings()))
	if want := []string{"node refusing does not use the site's maxPods: too many"}; !slices.Equal(problems, want) || len(got.Warnings()) != 3 {
		t.Errorf("got %+v, want the problem %q and two notes", got.Warnings(), want)
	}
}
