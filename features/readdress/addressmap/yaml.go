package addressmap

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Edits holds a function for each key whose value may change. Nested keys are joined by dots. A function is applied to
// every item of a list.
type Edits map[string]func(value string) string

// EditFile changes values in a YAML or JSON file. It keeps the comments, layout, owner and mode. A missing file is skipped.
func EditFile(path string, edits Edits) (changed bool, err error) {
	text, err := inputlimit.File.ReadYAMLFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	var document yaml.Node
	if yaml.Unmarshal(text, &document) != nil { // The parser's error could quote a private key.
		return false, fmt.Errorf("%s is not valid YAML: correct the file", path)
	}
	lines := strings.SplitAfter(string(text), "\n")
	// Going backwards keeps the columns of the remaining values valid.
	for _, r := range slices.Backward(edits.replacements(&document, "")) {
		if !r.apply(lines) {
			return false, fmt.Errorf("cannot edit line %d of %s: change %q to %q there", r.node.Line, path, r.node.Value, r.value)
		}
		changed = true
	}
	if !changed {
		return false, nil
	}
	return true, atomicfile.Replace(path, strings.NewReader(strings.Join(lines, "")))
}

type replacement struct {
	node  *yaml.Node
	value string
}

// apply reports false if the old value is not written literally on its line.
func (r replacement) apply(lines []string) bool {
	if r.node.Line > len(lines) {
		return false
	}
	line := []rune(lines[r.node.Line-1])
	column := min(r.node.Column-1, len(line))
	before, after, found := strings.Cut(string(line[column:]), r.node.Value)
	if found {
		lines[r.node.Line-1] = string(line[:column]) + before + r.value + after
	}
	return found
}

func (e Edits) replacements(node *yaml.Node, key string) (found []replacement) {
	if edit := e[key]; edit != nil && node.Kind == yaml.ScalarNode {
		if value := edit(node.Value); value != node.Value {
			return []replacement{{node, value}}
		}
	}
	for i, child := range node.Content {
		switch {
		case node.Kind != yaml.MappingNode:
			found = append(found, e.replacements(child, key)...)
		case i%2 == 1:
			found = append(found, e.replacements(child, strings.TrimPrefix(key+"."+node.Content[i-1].Value, "."))...)
		}
	}
	return found
}
