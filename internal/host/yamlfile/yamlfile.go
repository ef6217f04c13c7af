// Package yamlfile decodes a hand-written YAML file within the input limits, finds the parts that parsers silently
// ignore, and explains parse errors in the file's terms.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

const nonBreakingSpace = "\u00a0"

// CheckFiles applies CheckDocument to each file. It skips empty paths and unreadable files, which their parser reports.
func CheckFiles(paths ...string) error { return rules{singleDocument: true}.checkFiles(paths) }

// CheckCaseInsensitiveFiles is like CheckFiles for a parser that ignores the case of all keys.
func CheckCaseInsensitiveFiles(paths ...string) error {
	return rules{singleDocument: true, ignoresCase: true}.checkFiles(paths)
}

// rules describes the parser that reads a file.
type rules struct{ singleDocument, ignoresCase, readsToEnd bool }

func (r rules) checkFiles(paths []string) error {
	var errs []error
	for _, path := range paths {
		if text, err := inputlimit.File.ReadFile(path); err == nil {
			if err := r.check(text); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", path, err))
			}
		}
	}
	return errors.Join(errs...)
}

// CheckDocument is like CheckStream for a file of which only the first document is read. Empty documents may follow.
func CheckDocument(text []byte) error { return rules{singleDocument: true}.check(text) }

// CheckStream reports text after the end of a document, repeated keys, and non-breaking spaces in place of YAML's
// spaces. It leaves syntax errors in the first document to the caller's parser. Its errors quote no values.
func CheckStream(text []byte) error { return rules{}.check(text) }

// CheckManifests is like CheckStream for a file that the manifest parser has accepted, which may be a series of JSON
// values.
func CheckManifests(file []byte) error {
	return rules{readsToEnd: true}.check(textfile.Normalize(file))
}

func (r rules) check(text []byte) error {
	if !r.readsToEnd { // The manifest parser has applied its own limits.
		if err := inputlimit.File.CheckYAML(text); err != nil {
			return err
		}
	}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for first := true; ; first = false {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF), err != nil && (first || r.readsToEnd):
			return nil
		case err != nil:
			return fmt.Errorf("text follows the end of the YAML document (%w): check the syntax, and that the first key is not indented", err)
		case r.singleDocument && !first && document.Content[0].ShortTag() != "!!null":
			return fmt.Errorf("line %d: a second YAML document follows a line of ---: put all keys into one", document.Line)
		}
		if err := r.checkNode(&document, false); err != nil {
			return err
		}
	}
}

// checkNode checks a node and its children. followsKey is true for a value on the line of its key, where a colon is text.
func (r rules) checkNode(node *yaml.Node, followsKey bool) error {
	isPlain := node.Kind == yaml.ScalarNode && node.Style == 0
	if isPlain && (strings.Trim(node.Value, nonBreakingSpace) != node.Value || !followsKey && strings.Contains(node.Value, ":"+nonBreakingSpace)) {
		return nonBreakingSpaceError(node.Line)
	}
	values := map[string]*yaml.Node{}
	for i, child := range node.Content {
		isValue := node.Kind == yaml.MappingNode && i%2 == 1
		if err := r.checkNode(child, isValue && child.Line == node.Content[i-1].Line); err != nil {
			return err
		}
		if node.Kind != yaml.MappingNode || isValue || child.Kind != yaml.ScalarNode || child.Value == "<<" {
			continue
		}
		key, value := child.Value, node.Content[i+1]
		if r.ignoresCase {
			key = strings.ToLower(key)
		}
		if earlier := values[key]; earlier != nil && (len(earlier.Content) > 0 || earlier.Value != value.Value) {
			return fmt.Errorf("line %d: the key %q is repeated, so one of its values is ignored: merge the two", child.Line, child.Value)
		}
		values[key] = value
	}
	return nil
}

func nonBreakingSpaceError(line int) error {
	return fmt.Errorf("line %d has a non-breaking space (U+00A0): replace it with an ordinary space", line)
}

// WithWhitespaceHint adds to a parse error the first invisible character that may have caused it.
func WithWhitespaceHint(err error, text []byte) error {
	number := 0
	for line := range strings.Lines(string(textfile.Normalize(text))) {
		number++
		switch line, _, _ = strings.Cut(line, "#"); {
		case strings.Contains(line, nonBreakingSpace):
			return fmt.Errorf("%w; %w", err, nonBreakingSpaceError(number))
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t"):
			return fmt.Errorf("%w; line %d is indented with a tab: YAML needs spaces", err, number)
		}
	}
	return err
}
