package manifest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	yamlv3 "go.yaml.in/yaml/v3"
)

// These limits also apply to stored applications, so lowering one can make an installed application unreadable.
const (
	maxFileBytes     = 64 << 20
	maxExpandedBytes = 32 << 20
	maxValues        = 4_000_000
	maxDepth         = 200
	maxObjects       = 100_000
	maxPunctuation   = 2_000_000 // in one document
)

// punctuation holds the characters that introduce the elements of YAML and JSON collections.
const punctuation = ",:-?[{"

var (
	errFileTooLarge       = fmt.Errorf("the file is larger than %d MiB: split the application", maxFileBytes>>20)
	errExpandsTooFar      = fmt.Errorf("the manifests expand to more than %d MiB or %d values: use fewer YAML aliases, or split the application", maxExpandedBytes>>20, maxValues)
	errTooDeep            = fmt.Errorf("it is nested more than %d levels deep: check its brackets, indentation and YAML aliases", maxDepth)
	errTooManyObjects     = fmt.Errorf("the manifests have more than %d documents or objects: split the application", maxObjects)
	errTooMuchPunctuation = fmt.Errorf("it is too complex, with more than %d of the characters %q: split it", maxPunctuation, punctuation)
)

// countPunctuation bounds the size of a document's syntax tree, which the YAML library builds in full before any value
// can be counted. Characters in strings count too, because only a parser could tell them apart.
func countPunctuation(document []byte) (n int) {
	for _, c := range []byte(punctuation) {
		n += bytes.Count(document, []byte{c})
	}
	return n
}

// sizeCounter estimates the size of values as indented YAML without aliases, which is how applications are stored.
type sizeCounter struct{ values, bytes int }

// add counts one key or value. text is empty unless the value is a string.
func (c *sizeCounter) add(text string, depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	const wrapDepth = 40 // Once the indentation fills 80 columns, the YAML writer puts each word on a new line.
	lines := 1 + strings.Count(text, "\n")
	if depth > wrapDepth {
		lines += strings.Count(text, " ")
	}
	c.values++
	c.bytes += len(text) + lines*depth
	if c.values > maxValues || c.bytes > maxExpandedBytes {
		return errExpandsTooFar
	}
	return nil
}

// addValue counts a decoded JSON value and everything in it.
func (c *sizeCounter) addValue(value any, depth int) error {
	text, _ := value.(string)
	if err := c.add(text, depth); err != nil {
		return err
	}
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			if err := c.addValue(item, depth+1); err != nil {
				return err
			}
		}
	case map[string]any:
		for key, item := range value {
			if err := c.add(key, depth+1); err != nil {
				return err
			}
			if err := c.addValue(item, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// addAliasedDocument counts a YAML document that may have aliases, without expanding them in memory. The YAML library
// limits the number of aliased values but not their size. Only its version 3 exposes the syntax tree.
func (c *sizeCounter) addAliasedDocument(document []byte) error {
	if !bytes.ContainsRune(document, '&') || !bytes.ContainsRune(document, '*') {
		return nil
	}
	var root yamlv3.Node
	if err := yamlv3.NewDecoder(bytes.NewReader(document)).Decode(&root); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return c.addNode(&root, 0)
}

func (c *sizeCounter) addNode(node *yamlv3.Node, depth int) error {
	if node.Alias != nil {
		node = node.Alias
	}
	if err := c.add(node.Value, depth); err != nil {
		return err
	}
	for _, child := range node.Content {
		if err := c.addNode(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}
