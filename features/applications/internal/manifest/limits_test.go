package manifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

const (
	yamlObject = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
	jsonObject = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}`
)

func nested(depth int, value string) string {
	return strings.Repeat(`{"a":`, depth) + value + strings.Repeat("}", depth)
}

func TestParse_RefusesInputPastALimit(t *testing.T) {
	long, aliases := strings.Repeat("A", 64<<10), "["+strings.Repeat("*a,", 10_000)+"]"
	exponential := "a0: &a0 x\n"
	for i := range 40 {
		exponential += fmt.Sprintf("a%[1]d: &a%[1]d [*a%[2]d, *a%[2]d]\n", i+1, i)
	}
	for name, c := range map[string]struct {
		text   string
		want   string
		maxMiB uint64
	}{
		"file size":          {strings.Repeat(" ", inputlimit.Manifests.Bytes+1), "larger than 64 MiB", 1},
		"aliased string":     {"a: &a " + long + "\nb: " + aliases, "expands to more than 32 MiB", 16},
		"aliased binary":     {"a: &a !!binary " + long + "\nb: " + aliases, "expands to more than 32 MiB", 16},
		"merge keys":         {"a: &a {k: " + long + "}\nb: [" + strings.Repeat("{<<: *a},", 1000) + "]", "expands to more than 32 MiB", 16},
		"aliases of aliases": {exponential, "expands to more than 32 MiB", 1},
		"alias cycle":        {"a: &a [*a]", "levels deep", 1},
		"JSON nesting":       {nested(inputlimit.Manifests.Depth, "1"), "levels deep", 1},
		"YAML nesting":       {"a: " + nested(9000, "1"), "levels deep", 96},
		"indented lines":     {nested(190, `"`+strings.Repeat(`a\n`, 200_000)+`"`), "expands to more than 32 MiB", 24},
		"wrapped words":      {nested(190, `"`+strings.Repeat("a ", 200_000)+`"`), "expands to more than 32 MiB", 24},
		"syntax tree":        {"a: [" + strings.Repeat("a,", inputlimit.Manifests.Punctuation) + "]", "too complex", 64},
		"JSON documents":     {strings.Repeat("{}", 500_000), errTooManyObjects.Error(), 64},
		"YAML documents":     {strings.Repeat("\n---\n", maxObjects+1), errTooManyObjects.Error(), 384},
		"list items":         {`{"items":[` + strings.Repeat(jsonObject+",", maxObjects) + jsonObject + "]}", errTooManyObjects.Error(), 384},
	} {
		t.Run(name, func(t *testing.T) {
			text := []byte(c.text)
			testalloc.WantRefusal(t, c.want, c.maxMiB, func() error { _, err := new(Parser).Parse(text); return err })
		})
	}
}

func TestParse_LimitsCoverAllFiles(t *testing.T) {
	var p Parser
	text := []byte(yamlObject + "data: " + nested(190, `"`+strings.Repeat(`a\n`, 100_000)+`"`))
	if _, err := p.Parse(text); err != nil {
		t.Fatalf("first file: got %v, want no error", err)
	}
	if _, err := p.Parse(text); !errors.Is(err, inputlimit.ErrExceeded) || !strings.Contains(err.Error(), "expands to more than") {
		t.Errorf("second file: got %v, want it refused for its expansion", err)
	}
}

func TestParse_ReadsALastLineThatFillsTheBuffer(t *testing.T) {
	objects, err := new(Parser).Parse(fmt.Appendf(nil, "%s\n%4096s", jsonObject, jsonObject))
	if len(objects) != 2 {
		t.Errorf("got %d objects and error %v, want 2 objects", len(objects), err)
	}
}
