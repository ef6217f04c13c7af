package jsonobject

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/yaml"
	kjson "sigs.k8s.io/json"
)

// Each list has its common choices first.
var (
	spaces = []string{"", " ", "\n", "\n    ", "\t", "\r\n"}
	texts  = []string{
		"a", "b", "1", "true", "null", "~", " ", ": ", " #", "---", "'", "&a", "*a", "!!int", "{", "]", ",", "é", "日本", "😀", "<<", "2001-01-01", `\n`, `\"`, `\\`,
		`\t`, `\b`, `\f`, `\r`, `\u003c`, `\u0000`, `\u0085`, `\u2028`, `\ufeff`, `\uffff`, `\\ud`, "\u00a0", strings.Repeat("k", 490),
		`\/`, `\ud83d\ude00`, `\uD800`, `\x41`, "\x7f", "\u0085", "\u009f", "\u2028", "\u2029", "\ufeff", "\ufffd", "\uffff", "\xff", "\n", strings.Repeat("k", 1030),
	}
	scalars = []string{
		"0", "-0", "7", "-12", "true", "false", "null", "9007199254740993", "9223372036854775807", "-9223372036854775808",
		"9223372036854775808", "1.0", "0.5", "1e3", "1E+400", "010", "yes",
	}
)

type generator struct{ *rand.Rand }

func (g generator) pick(choices []string, common int) string {
	if g.IntN(20) > 0 {
		choices = choices[:common]
	}
	return choices[g.IntN(len(choices))]
}

func (g generator) space() string { return g.pick(spaces, 4) }

func (g generator) join(separator string, item func() string) string {
	items := make([]string, g.IntN(4))
	for i := range items {
		items[i] = item()
	}
	return strings.Join(items, separator)
}

func (g generator) text() string {
	return `"` + g.join("", func() string { return g.pick(texts, 38) }) + `"`
}

func (g generator) object(depth int) string {
	return "{" + g.join(",", func() string { return g.space() + g.text() + g.pick(spaces, 1) + ":" + g.value(depth-1) }) + "}"
}

func (g generator) value(depth int) string {
	value := g.text()
	switch n := g.IntN(4); {
	case n == 0 && depth > 0:
		value = g.object(depth)
	case n == 1 && depth > 0:
		value = "[" + g.join(",", func() string { return g.value(depth - 1) }) + "]"
	case n == 2:
		value = g.pick(scalars, 10)
	}
	return g.space() + value + g.space()
}

func TestParseAsYAML_MatchesStrictYAML(t *testing.T) {
	const seeds = 10_000
	accepted := 0
	for seed := range uint64(seeds) {
		g := generator{rand.New(rand.NewPCG(seed, 0))}
		body := []byte(g.space() + g.object(3) + g.pick([]string{"", "\n", "{}", "\n---\n", `\`}, 2))
		if g.IntN(20) == 0 {
			body = body[:g.IntN(len(body))]
		}
		got, err := ParseAsYAML(body)
		if err != nil {
			continue
		}
		accepted++
		want := map[string]any{}
		if err := yaml.UnmarshalStrict(body, &want); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d, %q:\n got %#v\nwant %#v, %v", seed, body, got, want, err)
		}
	}
	if accepted < seeds/2 || accepted == seeds {
		t.Errorf("got %d of %d bodies accepted, want most but not all", accepted, seeds)
	}
}

func TestParse_MatchesStrictJSON(t *testing.T) {
	const seeds = 5000
	insertions := []string{"", ",", "}", "]", `"`, `"a":1,`, `"a":1,"\u0061":2,`, `\ud800`, `\/`, "\xff", "-", "0", ".0", "e999", "99999999999999999999", "{}"}
	accepted := 0
	for seed := range uint64(seeds) {
		g := generator{rand.New(rand.NewPCG(seed, 1))}
		text := `{"number":` + g.pick(scalars, len(scalars)) + `,"nested":` + g.object(3) + "," + g.text() + ":" + g.value(2) + "}"
		if g.IntN(2) == 0 {
			at := g.IntN(len(text) + 1)
			text = text[:at] + g.pick(insertions, len(insertions)) + text[min(at+g.IntN(2), len(text)):]
		}
		data := []byte(text)
		got, err := Parse(data)
		if !bytes.Equal(data, []byte(text)) {
			t.Fatalf("parsing has changed its input %s", text)
		}
		if err != nil {
			continue
		}
		accepted++
		var want map[string]any
		if strictErrs, err := kjson.UnmarshalStrict(data, &want); err != nil || len(strictErrs) > 0 || !reflect.DeepEqual(got.Content, want) {
			t.Fatalf("%s: got %#v, want %#v (%v, %v)", text, got.Content, want, err, strictErrs)
		}
		for _, m := range got.Members {
			alone, err := Parse([]byte("{" + string(m.Text) + "}"))
			if err != nil || !reflect.DeepEqual(alone.Content, map[string]any{m.Name: want[m.Name]}) {
				t.Fatalf("%s: got the text %s for the member %q (%v)", text, m.Text, m.Name, err)
			}
		}
	}
	if accepted < seeds*2/5 || accepted == seeds {
		t.Errorf("got %d of %d inputs accepted, want at least two fifths but not all", accepted, seeds)
	}
}
