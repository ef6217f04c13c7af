package jsonobject

import (
	"bytes"
	"unicode/utf8"
)

// maxKeyBytes is below the 1,024 characters after which a YAML parser no longer looks for the colon of a key.
const maxKeyBytes = 1000

// ParseAsYAML returns the same content as upstream's strict YAML decoder. It accepts only the part of JSON that means the
// same in YAML.
func ParseAsYAML(data []byte) (map[string]any, error) {
	if !hasOnlyCommonCharacters(data) {
		return nil, errUnsupported
	}
	document, err := parse(data, true)
	return document.Content, err
}

// isPlainYAMLKey reports whether YAML reads a name as an ordinary key. input starts with the size bytes of the quoted name.
func isPlainYAMLKey(name string, input []byte, size int) bool {
	return size <= maxKeyBytes && bytes.HasPrefix(input[size:], []byte(":")) && name != "<<"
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
