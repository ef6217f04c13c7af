// Package applyjson decodes the body of a server-side apply without a YAML parser.
//
// Clients send JSON, which upstream parses twice as YAML. Not all JSON means the same in YAML, so this package accepts only
// the part that does, and leaves everything else to upstream.
package applyjson

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"unicode/utf8"
)

// maxKeyBytes is below the 1,024 characters after which a YAML parser no longer looks for the colon of a key.
const maxKeyBytes = 1000

var errUnsupported = errors.New("the JSON may have another meaning in YAML")

// Decode returns the object that upstream's strict YAML decoder returns for body. It returns false if that decoder could
// fail or return something else. The caller must have checked the input limits.
func Decode(body []byte) (map[string]any, bool) {
	if !hasOnlyCommonCharacters(body) {
		return nil, false
	}
	d := decoder{jsontext.NewDecoder(bytes.NewBuffer(body)), body} // It refuses duplicate keys.
	value, err := d.readValue()
	if err != nil {
		return nil, false
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, false
	}
	object, ok := value.(map[string]any)
	return object, ok
}

// hasOnlyCommonCharacters excludes what YAML forbids or treats as a line break, and two escapes that it does not have:
// the slash and UTF-16 surrogates.
func hasOnlyCommonCharacters(body []byte) bool {
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case c == '\\':
			i++
			if rest := body[i:]; len(rest) < 2 || rest[0] == '/' || rest[0] == 'u' && (rest[1] == 'd' || rest[1] == 'D') {
				return false
			}
		case c >= ' ' && c <= '~', c == '\n':
		default:
			r, size := utf8.DecodeRune(body[i:])
			if r < 0xa0 || r == 0x2028 || r == 0x2029 || r == 0xfeff || r >= utf8.RuneError && r <= 0xffff {
				return false
			}
			i += size - 1
		}
	}
	return true
}

type decoder struct {
	*jsontext.Decoder
	body []byte
}

func (d decoder) readValue() (any, error) {
	token, err := d.ReadToken()
	if err != nil {
		return nil, err
	}
	switch token.Kind() {
	case '{':
		return d.readObject()
	case '[':
		return d.readArray()
	case '"':
		return token.String(), nil
	case '0':
		return token.Int() // It fails for other numbers, some of which YAML turns into integers or strings.
	case 't', 'f':
		return token.Bool(), nil
	}
	return nil, nil
}

func (d decoder) readObject() (map[string]any, error) {
	object := map[string]any{}
	for d.PeekKind() != '}' {
		start := d.InputOffset()
		token, err := d.ReadToken()
		if err != nil {
			return nil, err
		}
		key, end := token.String(), d.InputOffset()
		if end-start > maxKeyBytes || !bytes.HasPrefix(d.body[end:], []byte(":")) || key == "<<" {
			return nil, errUnsupported
		}
		if object[key], err = d.readValue(); err != nil {
			return nil, err
		}
	}
	_, err := d.ReadToken()
	return object, err
}

func (d decoder) readArray() ([]any, error) {
	array := []any{}
	for d.PeekKind() != ']' {
		item, err := d.readValue()
		if err != nil {
			return nil, err
		}
		array = append(array, item)
	}
	_, err := d.ReadToken()
	return array, err
}
