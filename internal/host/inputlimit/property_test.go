package inputlimit

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	yamlv2 "go.yaml.in/yaml/v2"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

// extent is the size of a value with its aliases expanded.
type extent struct{ values, bytes, depth int }

// addChild saturates, because aliases of aliases grow exponentially.
func (e *extent) addChild(child extent) {
	const huge = 1 << 40
	e.values, e.bytes, e.depth = min(e.values+child.values, huge), min(e.bytes+child.bytes, huge), max(e.depth, child.depth+1)
}

type anchor struct {
	name      string
	extent    extent
	isMapping bool
}

// yamlGenerator writes YAML, and computes its extent without a parser.
type yamlGenerator struct {
	t                    *rapid.T
	maxScalar, maxRepeat int
	anchors              []anchor
	keys                 int
}

func (g *yamlGenerator) value(levels int) (string, extent) {
	kind := rapid.SampledFrom([]string{"scalar", "scalar", "alias", "repeat", "list", "mapping", "nest"}).Draw(g.t, "kind")
	if levels == 0 || len(g.anchors) == 0 && (kind == "alias" || kind == "repeat") {
		kind = "scalar"
	}
	text, e := "", extent{values: 1, depth: 1}
	switch kind {
	case "scalar":
		e.bytes = rapid.IntRange(1, g.maxScalar).Draw(g.t, "length")
		text = fmt.Sprintf(rapid.SampledFrom([]string{"%s", "'%s'", `"%s"`}).Draw(g.t, "style"), strings.Repeat("x", e.bytes))
	case "alias":
		a := g.drawAnchor()
		return "*" + a.name + " ", a.extent
	case "repeat":
		a, count := g.drawAnchor(), rapid.IntRange(1, g.maxRepeat).Draw(g.t, "count")
		text = "[" + strings.Repeat("*"+a.name+" ,", count) + "]"
		for range count {
			e.addChild(a.extent)
		}
	case "list":
		for range rapid.IntRange(0, 4).Draw(g.t, "items") {
			item, child := g.value(levels - 1)
			text += item + ", "
			e.addChild(child)
		}
		text = "[" + text + "]"
	case "mapping":
		text, e = g.entries(levels, ", ")
		text = "{" + text + "}"
	case "nest":
		count := rapid.IntRange(1, min(g.maxRepeat, 120)).Draw(g.t, "levels")
		text, e = g.value(levels - 1)
		text, e.values, e.depth = strings.Repeat("[", count)+text+strings.Repeat("]", count), e.values+count, e.depth+count
	}
	name := fmt.Sprint("a", len(g.anchors))
	g.anchors = append(g.anchors, anchor{name: name, extent: e, isMapping: kind == "mapping"})
	return "&" + name + " " + text, e
}

func (g *yamlGenerator) drawAnchor() anchor {
	return g.anchors[len(g.anchors)-1-rapid.IntRange(0, len(g.anchors)-1).Draw(g.t, "anchor")]
}

// entries returns the entries of a mapping, of which some merge an earlier mapping.
func (g *yamlGenerator) entries(levels int, separator string) (text string, e extent) {
	e = extent{values: 1, depth: 1}
	for range rapid.IntRange(1, 5).Draw(g.t, "entries") {
		g.keys++
		key := fmt.Sprint("k", g.keys)
		value, child := g.value(levels - 1)
		text += key + ": " + value + separator
		e.addChild(extent{values: 1, bytes: len(key), depth: 1})
		e.addChild(child)
		if a := g.drawAnchor(); a.isMapping && rapid.Bool().Draw(g.t, "merge") {
			text += "<<: *" + a.name + " " + separator
			e.addChild(extent{values: 1, bytes: len("<<"), depth: 1})
			e.addChild(a.extent)
		}
	}
	return text, e
}

// stream returns documents in one of YAML's encodings, and their total extent.
func (g *yamlGenerator) stream() (file []byte, total extent) {
	var text string
	for range rapid.IntRange(1, 3).Draw(g.t, "documents") {
		g.anchors = nil
		document, e := g.entries(4, rapid.SampledFrom([]string{"\n", "\r\n", " # *a0 &b\n"}).Draw(g.t, "line end"))
		text += "---\n" + document
		total = extent{values: total.values + e.values, bytes: total.bytes + e.bytes, depth: max(total.depth, e.depth)}
	}
	order := rapid.SampledFrom([]binary.AppendByteOrder{nil, nil, binary.LittleEndian, binary.BigEndian}).Draw(g.t, "UTF-16")
	if order == nil {
		return []byte(text), total
	}
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		file = order.AppendUint16(file, unit)
	}
	return file, total
}

func (l Limits) isExceededBy(file []byte, e extent) bool {
	return len(file) > l.Bytes || e.values > l.Values || e.bytes > l.ExpandedBytes || e.depth > l.Depth
}

// drawLimitsNear returns limits that the extent just meets, of which one may be lowered by one.
func drawLimitsNear(t *rapid.T, file []byte, e extent) Limits {
	l := Limits{Bytes: len(file), Values: e.values, ExpandedBytes: e.bytes, Depth: e.depth, Punctuation: len(file)}
	limits := []*int{new(int), &l.Bytes, &l.Values, &l.Depth, &l.ExpandedBytes}
	*limits[rapid.IntRange(0, len(limits)-1).Draw(t, "lowered")]--
	return l
}

func wantVerdict(t *rapid.T, err error, isExceeded bool) {
	t.Helper()
	if errors.Is(err, ErrExceeded) != isExceeded || err != nil && !isExceeded {
		t.Fatalf("got %v, want a refusal: %t", err, isExceeded)
	}
}

// decodedExtent measures what the decoders of the product, which use version 2 of the library, make of a stream.
func decodedExtent(file []byte) (total extent) {
	for decoder := yamlv2.NewDecoder(bytes.NewReader(file)); ; {
		var document any
		if decoder.Decode(&document) != nil {
			return total
		}
		e := extentOf(document)
		total = extent{values: total.values + e.values, bytes: total.bytes + e.bytes, depth: max(total.depth, e.depth)}
	}
}

func extentOf(value any) extent {
	e := extent{values: 1, depth: 1}
	switch value := value.(type) {
	case string:
		e.bytes = len(value)
	case []any:
		for _, item := range value {
			e.addChild(extentOf(item))
		}
	case map[any]any:
		for key, item := range value {
			e.addChild(extentOf(key))
			e.addChild(extentOf(item))
		}
	case map[string]any:
		for key, item := range value {
			e.addChild(extentOf(key))
			e.addChild(extentOf(item))
		}
	}
	return e
}

func TestProperty_YAMLIsRefusedExactlyWhenPastALimit(t *testing.T) {
	property.Check(t, 1000, func(t *rapid.T) {
		file, e := (&yamlGenerator{t: t, maxScalar: 20, maxRepeat: 3}).stream()
		limits := drawLimitsNear(t, file, e)
		wantVerdict(t, limits.CheckYAML(file), limits.isExceededBy(file, e))
		// A merge adds its entries without the key << and the mapping around them.
		if got := decodedExtent(file); e.values < 1000 && !slices.Contains(file, '<') && got != e {
			t.Fatalf("got %+v from the decoder, want %+v", got, e)
		}
	})
}

func TestProperty_YAMLIsMeasuredWithBoundedMemory(t *testing.T) {
	property.Check(t, 150, func(t *rapid.T) {
		file, e := (&yamlGenerator{t: t, maxScalar: 200_000, maxRepeat: 3000}).stream()
		var err error
		allocated := testalloc.Bytes(func() { err = Request.CheckYAML(file) })
		wantVerdict(t, err, Request.isExceededBy(file, e))
		if allowed := testalloc.Allowance(1<<20 + 200*uint64(len(file))); allocated > allowed {
			t.Fatalf("got %d bytes of allocations for %d bytes of YAML, want at most %d", allocated, len(file), allowed)
		}
	})
}

// The two versions of the YAML library disagree about some invalid text. That must not let aliases past the check.
func TestProperty_DamagedYAMLCannotExpandPastALimit(t *testing.T) {
	fragments := []string{"\n", "\n---\n", "\n...\n", " @", " #", "\t", "}", "]", "'", `"`, ": ", "? ", "- ", "\u0085", "\ufeff", "\x00", "\n%YAML 1.1\n", " !!null "}
	property.Check(t, 2000, func(t *rapid.T) {
		file, e := (&yamlGenerator{t: t, maxScalar: 50, maxRepeat: 5}).stream()
		if rapid.Bool().Draw(t, "flow style") {
			var text string
			text, e = (&yamlGenerator{t: t, maxScalar: 50, maxRepeat: 5}).entries(4, ", ")
			file = []byte("{" + text + "}")
		}
		for range rapid.IntRange(1, 3).Draw(t, "damages") {
			at := len(file) - rapid.IntRange(0, len(file)).Draw(t, "distance from the end")
			file = slices.Insert(file, at, []byte(rapid.SampledFrom(fragments).Draw(t, "fragment"))...)
		}
		limits := Limits{Bytes: len(file), Punctuation: len(file), Values: e.values - 1, ExpandedBytes: e.bytes - 1, Depth: 1000}
		if limits.CheckYAML(file) != nil || !MayHaveAliases(file) {
			return
		}
		if got := decodedExtent(file); limits.isExceededBy(file, got) {
			t.Fatalf("got %+v from the accepted %q, want it within %+v", got, file, limits)
		}
	})
}

func drawJSON(t *rapid.T, levels int) any {
	switch kind := rapid.IntRange(0, min(levels*2, 3)).Draw(t, "kind"); kind {
	case 0:
		return rapid.StringOf(rapid.SampledFrom([]rune(`a"\,:[]{} é`))).Draw(t, "text")
	case 1:
		return rapid.SampledFrom([]any{nil, true, -1.5e30}).Draw(t, "literal")
	case 2:
		return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) any { return drawJSON(t, levels-1) }), 0, 4).Draw(t, "list")
	}
	object := map[string]any{}
	for i := range rapid.IntRange(0, 4).Draw(t, "members") {
		object[fmt.Sprint(`\"`, i)] = drawJSON(t, levels-1)
	}
	return object
}

func TestProperty_JSONIsRefusedExactlyWhenPastALimit(t *testing.T) {
	property.Check(t, 1000, func(t *rapid.T) {
		value := drawJSON(t, 5)
		file, err := json.MarshalIndent(value, "", rapid.SampledFrom([]string{"", "\t"}).Draw(t, "indentation"))
		if err != nil {
			t.Fatal(err)
		}
		e := extentOf(value)
		limits := drawLimitsNear(t, file, e)
		limits.ExpandedBytes = len(file) // JSON has no aliases.
		wantVerdict(t, limits.CheckJSON(file), limits.isExceededBy(file, e))
		wantVerdict(t, limits.CheckYAML(file), limits.isExceededBy(file, e))
	})
}
