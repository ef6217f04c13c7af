package inputlimit

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	yamlv2 "go.yaml.in/yaml/v2"
	yamlv3 "go.yaml.in/yaml/v3"

	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

const (
	// punctuation holds the characters that introduce the elements of YAML and JSON collections.
	punctuation = ",:-?[{"

	maxTagDirectives     = 100
	maxTagDirectiveBytes = 128
)

// CheckYAML refuses a stream of YAML documents that is past a limit, without expanding its aliases in memory. It leaves
// syntax errors to the caller's decoder, and counts nothing after one. A caller that splits the text into documents
// itself must therefore check each of them, with Counter.AddYAML.
func (l Limits) CheckYAML(text []byte) error {
	if !l.CountIndentation && len(text) <= min(l.Bytes, l.ExpandedBytes) && json.Valid(text) {
		return l.CheckJSON(text) // Server-side apply usually sends JSON, which needs no syntax tree.
	}
	return new(Counter).AddYAML(l, text)
}

// AddYAML counts a stream of YAML documents. The YAML library limits the number of aliased values but not their size.
// Only its version 3 exposes the syntax tree.
func (c *Counter) AddYAML(l Limits, text []byte) error {
	if err := l.CheckSyntaxTree(text); err != nil {
		return err
	}
	decoder := yamlv3.NewDecoder(bytes.NewReader(text))
	for number := 1; ; number++ {
		var document yamlv3.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return checkUnmeasured(text, number)
		}
		if err := c.addNode(&l, &document, position{}); err != nil {
			return err
		}
	}
}

func (c *Counter) addNode(l *Limits, node *yamlv3.Node, at position) error {
	if node.Alias != nil {
		node = node.Alias
	}
	if node.Kind != yamlv3.DocumentNode {
		if err := c.add(l, node.Value, at); err != nil {
			return err
		}
	}
	if node.Style&yamlv3.TaggedStyle != 0 { // The decoder's errors repeat a tag for each alias.
		c.bytes += len(node.Tag)
	}
	for i, child := range node.Content {
		if err := c.addNode(l, child, childPosition(node, i, at)); err != nil {
			return err
		}
	}
	return nil
}

// childPosition returns the position of parent.Content[i]. Keys and values alternate in a mapping.
func childPosition(parent *yamlv3.Node, i int, at position) position {
	switch {
	case parent.Kind == yamlv3.SequenceNode:
		return at.item()
	case i%2 == 0:
		return at.key()
	}
	key := parent.Content[i-1]
	if key.Alias != nil {
		key = key.Alias
	}
	return at.member(len(key.Value))
}

// MayHaveAliases reports false for YAML that certainly has no aliases.
func MayHaveAliases(text []byte) bool {
	return bytes.IndexByte(text, '&') >= 0 && bytes.IndexByte(text, '*') >= 0
}

// unexpanded accepts any YAML value without expanding its aliases.
type unexpanded bool

func (*unexpanded) UnmarshalYAML(func(any) error) error { return nil }

// checkUnmeasured is for a stream in whose numbered document version 3 of the library has found a syntax error. Most
// decoders use version 2, which does not read as far ahead. It must not get to expand what could not be measured.
func checkUnmeasured(text []byte, number int) error {
	if !MayHaveAliases(text) {
		return nil
	}
	decoder := yamlv2.NewDecoder(bytes.NewReader(text))
	for range number {
		var wrongType *yamlv2.TypeError
		if err := decoder.Decode(new(unexpanded)); err != nil && !errors.As(err, &wrongType) {
			return nil
		}
	}
	return exceeded("its YAML aliases cannot be measured, because document %d has or is followed by a syntax error: correct it", number)
}

// CheckSyntaxTree bounds the memory of a YAML syntax tree, which the library builds in full before any value can be
// counted. Characters in strings count too, because only a parser could tell them apart.
func (l Limits) CheckSyntaxTree(text []byte) error {
	if err := l.CheckSize(int64(len(text))); err != nil {
		return err
	}
	if bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff")) { // The library reads UTF-16.
		text = textfile.Normalize(text[:len(text)&^1])
	}
	if CountPunctuation(text) > l.Punctuation {
		return exceeded("it is too complex, with more than %d of the characters %q: %s", l.Punctuation, punctuation, l.NextStep)
	}
	return checkTagDirectives(text)
}

// CountPunctuation returns about the highest number of values that YAML can have before its aliases are expanded.
func CountPunctuation(text []byte) int {
	count := 0
	for _, c := range []byte(punctuation) {
		count += bytes.Count(text, []byte{c})
	}
	return count
}

// checkTagDirectives bounds YAML's other abbreviation. The parser copies the prefix of a %TAG directive into each tag
// that uses it, and compares each directive and tag with all directives.
func checkTagDirectives(text []byte) error {
	const lineEnds = "\n\r\x85\xa8\xa9\xbf" // the last bytes of YAML's line breaks and of the byte order mark
	for count := 0; ; {
		before, after, found := bytes.Cut(text, []byte("%TAG"))
		if !found {
			return nil
		}
		text = after
		if len(before) > 0 && bytes.IndexByte([]byte(lineEnds), before[len(before)-1]) < 0 {
			continue
		}
		count++
		isLong := len(after) > maxTagDirectiveBytes && !bytes.ContainsAny(after[:maxTagDirectiveBytes], "\n\r")
		if isLong || count > maxTagDirectives {
			return exceeded("it has more than %d %%TAG directives, or one of more than %d bytes: remove them", maxTagDirectives, maxTagDirectiveBytes)
		}
	}
}
