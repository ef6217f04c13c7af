package inputlimit

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

const (
	maxDigits         = 1000
	maxExponentDigits = 3
	// MaxHugeNumbers is the highest length of Shape.HugeNumbers.
	MaxHugeNumbers = 1000
)

// ErrHugeQuantity refuses a quantity such as 1e-2000000000, which Kubernetes would compute with all its digits.
const ErrHugeQuantity = limitError("a quantity has more than 1000 digits, or an exponent of more than 3 digits: correct it")

func isHugeNumber(text []byte) bool {
	number := bytes.TrimLeft(bytes.TrimSpace(text), "+-")
	suffix := bytes.TrimLeft(number, "0123456789.")
	if len(number)-len(suffix) > maxDigits {
		return true
	}
	if len(suffix) == 0 || suffix[0] != 'e' && suffix[0] != 'E' {
		return false
	}
	exponent := bytes.TrimLeft(suffix[1:], "+-")
	return len(exponent) > maxExponentDigits && len(bytes.TrimLeft(exponent, "0123456789")) == 0
}

// isHugeJSONNumber is isHugeNumber for a JSON number or string. It rules out most text by its first characters.
func isHugeJSONNumber(scalar []byte) bool {
	text := bytes.TrimPrefix(scalar, []byte(`"`))
	for _, c := range text {
		switch {
		case c >= '0' && c <= '9', c == '+', c == '-', c == '.', c == 'e', c == 'E', c <= ' ':
		case c == '\\' || c >= utf8.RuneSelf:
			return isHugeNumber([]byte(unquote(scalar)))
		default:
			return isHugeNumber(bytes.TrimSuffix(text, []byte(`"`)))
		}
	}
	return isHugeNumber(text)
}

// unquote returns the text of a JSON string, and nothing if the string is invalid.
func unquote(scalar []byte) (text string) {
	if err := json.Unmarshal(scalar, &text); err != nil {
		return ""
	}
	return text
}

func (s *Shape) addHugeNumber(parents []openCollection) {
	if len(s.HugeNumbers) == MaxHugeNumbers {
		return
	}
	var path []string
	for _, parent := range parents {
		if !parent.isList {
			path = append(path, unquote(parent.key))
		}
	}
	s.HugeNumbers = append(s.HugeNumbers, path)
}
