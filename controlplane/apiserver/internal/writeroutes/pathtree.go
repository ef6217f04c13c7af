package writeroutes

import (
	"bytes"
	"encoding/json/jsontext"
	"strings"
	"unicode/utf8"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

// pathTree is a set of paths that can be looked up in an encoded field set without decoding that.
type pathTree struct {
	// children is indexed by path elements, as FieldsV1 has them.
	children map[string]*pathTree
	isMember bool
	size     int // the number of paths, in the root only
}

// newPathTree returns nil if a path is not valid UTF-8, because its encoding would then be ambiguous.
func newPathTree(paths *fieldpath.Set) *pathTree {
	root, valid := &pathTree{}, true
	paths.Iterate(func(path fieldpath.Path) {
		node := root
		for _, element := range path {
			key, err := fieldpath.SerializePathElement(element)
			valid = valid && err == nil && !strings.ContainsRune(key, utf8.RuneError) && !strings.Contains(key, `\ufffd`)
			if node.children == nil {
				node.children = map[string]*pathTree{}
			}
			if node.children[key] == nil {
				node.children[key] = &pathTree{}
			}
			node = node.children[key]
		}
		node.isMember = true
		root.size++
	})
	if !valid {
		return nil
	}
	return root
}

// countIn returns how many of the paths are in a canonical field set, or -1 if it cannot be read.
func (t *pathTree) countIn(set *metav1.FieldsV1) int {
	if t.size == 0 {
		return 0
	}
	count, err := t.count(jsontext.NewDecoder(bytes.NewBuffer(set.GetRawBytes()), jsontext.AllowDuplicateNames(true)))
	if err != nil {
		return -1
	}
	return count
}

// count reads one JSON object. Its path is in the set if it is empty or has the key ".".
func (t *pathTree) count(d *jsontext.Decoder) (count int, err error) {
	if _, err := d.ReadToken(); err != nil {
		return 0, err
	}
	inSet := d.PeekKind() == '}'
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return 0, err
		}
		key, below := token.String(), 0
		inSet = inSet || key == "."
		if child := t.children[key]; child != nil {
			below, err = child.count(d)
		} else {
			err = d.SkipValue()
		}
		if err != nil {
			return 0, err
		}
		count += below
	}
	if inSet && t.isMember {
		count++
	}
	_, err = d.ReadToken()
	return count, err
}
