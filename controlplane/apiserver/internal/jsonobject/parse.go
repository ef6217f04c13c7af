// Package jsonobject parses a JSON object into nested maps, without reflection.
//
// It gives the same result as one of upstream's decoders, or fails. The caller then runs that decoder, so every error that
// a client sees is upstream's own.
package jsonobject

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"
)

// maxDepth is the nesting depth beyond which JSON is left to upstream.
const maxDepth = 200

// errUnsupported is for input that upstream may treat specially.
var errUnsupported = errors.New("the JSON is left to upstream's codec")

// Document is a parsed JSON object.
type Document struct {
	Content map[string]any
	Members []Member // in the order of the input
}

// Member is a top-level field of a Document.
type Member struct {
	Name string
	Text []byte // the name and the value, as a slice of the input
}

// Parse returns the same content as upstream's JSON decoder. It fails for invalid JSON, duplicate names and invalid UTF-8.
func Parse(data []byte) (Document, error) { return parse(data, false) }

func parse(data []byte, asYAML bool) (Document, error) {
	// The maps reveal duplicate names at no cost.
	p := parser{tokens: jsontext.NewDecoder(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true)), data: data, text: string(data), asYAML: asYAML}
	if p.tokens.PeekKind() != jsontext.KindBeginObject {
		return Document{}, errUnsupported
	}
	content, err := p.readObject(0)
	if err != nil {
		return Document{}, err
	}
	if _, err := p.tokens.ReadToken(); !errors.Is(err, io.EOF) {
		return Document{}, errUnsupported
	}
	return Document{Content: content, Members: p.members}, nil
}

type parser struct {
	tokens  *jsontext.Decoder
	data    []byte
	text    string // a copy of data, of which the map keys are substrings
	asYAML  bool   // refuses the numbers and keys that have another meaning in YAML
	members []Member
}

func (p *parser) readValue(depth int) (any, error) {
	if depth > maxDepth {
		return nil, errUnsupported
	}
	kind := p.tokens.PeekKind()
	switch kind {
	case jsontext.KindBeginObject:
		return p.readObject(depth)
	case jsontext.KindBeginArray:
		return p.readArray(depth)
	}
	raw, err := p.tokens.ReadValue()
	if err != nil {
		return nil, err
	}
	switch kind {
	case jsontext.KindString:
		return unquote(raw)
	case jsontext.KindNumber:
		if integer, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
			return integer, nil
		}
		if p.asYAML { // YAML turns some of the other numbers into integers or strings.
			return nil, errUnsupported
		}
		return strconv.ParseFloat(string(raw), 64)
	case jsontext.KindTrue, jsontext.KindFalse:
		return kind == jsontext.KindTrue, nil
	}
	return nil, nil
}

func (p *parser) readObject(depth int) (map[string]any, error) {
	if _, err := p.tokens.ReadToken(); err != nil {
		return nil, err
	}
	object := map[string]any{}
	for count := 1; p.tokens.PeekKind() != jsontext.KindEndObject; count++ {
		name, start, err := p.readName()
		if err != nil {
			return nil, err
		}
		if p.asYAML && !isPlainYAMLKey(name, p.data[start:], int(p.tokens.InputOffset())-start) {
			return nil, errUnsupported
		}
		value, err := p.readValue(depth + 1)
		if err != nil {
			return nil, err
		}
		if object[name] = value; len(object) != count {
			return nil, errUnsupported
		}
		if depth == 0 {
			p.members = append(p.members, Member{Name: name, Text: p.data[start:p.tokens.InputOffset()]})
		}
	}
	_, err := p.tokens.ReadToken()
	return object, err
}

// readName also returns the offset of the name's opening quote.
func (p *parser) readName() (name string, start int, err error) {
	raw, err := p.tokens.ReadValue()
	if err != nil {
		return "", 0, err
	}
	end := int(p.tokens.InputOffset())
	start = end - len(raw)
	if bytes.IndexByte(raw, '\\') < 0 {
		return p.text[start+1 : end-1], start, nil
	}
	name, err = unquote(raw)
	return name, start, err
}

func (p *parser) readArray(depth int) ([]any, error) {
	if _, err := p.tokens.ReadToken(); err != nil {
		return nil, err
	}
	items := []any{}
	for p.tokens.PeekKind() != jsontext.KindEndArray {
		item, err := p.readValue(depth + 1)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	_, err := p.tokens.ReadToken()
	return items, err
}

// unquote returns a copy, so that a name or UID that outlives its object does not keep the whole input in memory.
func unquote(raw []byte) (string, error) {
	if bytes.IndexByte(raw, '\\') < 0 {
		return string(raw[1 : len(raw)-1]), nil
	}
	text, err := jsontext.AppendUnquote(make([]byte, 0, 128), raw)
	return string(text), err
}
