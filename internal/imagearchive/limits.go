package imagearchive

import (
	"encoding/json"
	"errors"
	"fmt"
)

const (
	maxImageNames     = 10_000
	maxReferenceBytes = 1024 // room for the longest host name, path, tag and digest together
	maxJSONDepth      = 100
	maxJSONElements   = 200_000
)

// ErrJSONLimit means that DecodeJSON refused a document without decoding it.
var ErrJSONLimit = errors.New("the JSON document is too complex")

var errTooManyNames = fmt.Errorf("the archive has more than %d image names: split it", maxImageNames)

// DecodeJSON decodes an index, a manifest or an image configuration. It first checks the nesting and the number of
// elements, because three bytes of JSON can decode to a struct of over a hundred bytes. The caller limits the size.
func DecodeJSON(text []byte, v any) error {
	depth, elements, inString := 0, 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString:
			if c == '\\' {
				i++
			}
		case c == '[' || c == '{':
			depth++
			elements++
		case c == ']' || c == '}':
			depth--
		case c == ',':
			elements++
		}
		if depth > maxJSONDepth || elements > maxJSONElements {
			return fmt.Errorf("%w: it has more than %d levels or %d elements: check the tool that wrote it", ErrJSONLimit, maxJSONDepth, maxJSONElements)
		}
	}
	return json.Unmarshal(text, v)
}
