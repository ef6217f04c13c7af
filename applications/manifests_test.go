package applications

import (
	"strings"
	"testing"
)

const (
	jsonA = `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}`
	jsonB = `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "b"}}`
	yamlA = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
	yamlB = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: b}\n"
)

func indent(text string) string {
	return "  " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n  ") + "\n"
}

func TestParse_ReadsEveryObject(t *testing.T) {
	for name, text := range map[string]string{
		"JSON lines":                    jsonA + "\n" + jsonB + "\n",
		"JSON without spaces between":   "\ufeff" + jsonA + jsonB,
		"JSON after a separator":        "---\n" + jsonA + "\n" + jsonB,
		"JSON after a package's header": "# a comment\n" + jsonA + " # another\n---\n" + jsonB,
		"CR line endings":               strings.ReplaceAll(yamlA+"---\n"+yamlB, "\n", "\r"),
		"document end markers":          yamlA + "...\n---\n" + yamlB + "...\n",
		"a merge key":                   "<<: {apiVersion: v1, kind: ConfigMap}\nmetadata: {name: a}\n---\n" + yamlB,
	} {
		objects, err := Parse([]byte(text))
		if err != nil || len(objects) != 2 || objects[0].GetName() != "a" || objects[1].GetName() != "b" {
			t.Errorf("%s: got %v, %v, want a and b", name, objects, err)
		}
	}
}

func TestParse_RefusesInputThatItWouldDrop(t *testing.T) {
	for name, text := range map[string]string{
		"truncated JSON stream":    jsonA + "\n" + jsonB[:20],
		"text after JSON":          jsonA + "\ntext",
		"YAML after JSON":          jsonA + "\n" + yamlB,
		"two flow mappings":        configMap("a", "") + "\n" + configMap("b", ""),
		"less indentation":         indent(yamlA) + yamlB,
		"indented, no separator":   indent(yamlA + yamlB),
		"text after an end marker": yamlA + "...\n" + yamlB,
		"list item without a dash": "apiVersion: v1\nkind: List\nitems:\n-" + indent(yamlA + yamlB)[1:],
	} {
		if objects, err := Parse([]byte(text)); err == nil {
			t.Errorf("%s: got %d objects, want an error", name, len(objects))
		}
	}
}
