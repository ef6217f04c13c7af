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
	const trailing, twice = "text follows the end of its object", "it has kind or items twice"
	for name, c := range map[string]struct{ text, want string }{
		"truncated JSON stream":    {jsonA + "\n" + jsonB[:20], trailing},
		"text after JSON":          {jsonA + "\ntext", trailing},
		"YAML after JSON":          {jsonA + "\n" + yamlB, trailing},
		"two flow mappings":        {configMap("a", "") + "\n" + configMap("b", ""), trailing},
		"less indentation":         {indent(yamlA) + yamlB, trailing},
		"indented, no separator":   {indent(yamlA + yamlB), twice},
		"text after an end marker": {yamlA + "...\n" + yamlB, trailing},
		"list item without a dash": {"apiVersion: v1\nkind: List\nitems:\n-" + indent(yamlA + yamlB)[1:], twice},
	} {
		if objects, err := Parse([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %d objects and %v, want an error with %q", name, len(objects), err, c.want)
		}
	}
}
