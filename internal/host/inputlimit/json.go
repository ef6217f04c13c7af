package inputlimit

import "encoding/json"

// CheckJSON refuses JSON that is past the limit of size, depth or values. Three bytes of JSON can decode to a struct of
// hundreds of bytes. It allocates nothing, and leaves syntax errors to the caller's decoder.
func (l Limits) CheckJSON(text []byte) error {
	if err := l.CheckSize(int64(len(text))); err != nil {
		return err
	}
	values, depth, expectsValue := 0, 1, true
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch c {
		case ' ', '\t', '\n', '\r':
			continue
		case ',', ':':
			expectsValue = true
			continue
		case ']', '}':
			depth--
			expectsValue = false
			continue
		}
		if expectsValue {
			values++
			if values > l.Values || depth > l.Depth {
				return l.checkValue(values, depth)
			}
		}
		expectsValue = c == '[' || c == '{'
		if expectsValue {
			depth++
		}
		if c == '"' {
			i = endOfString(text, i)
		}
	}
	return nil
}

// endOfString returns the index of the quote that closes the one at start, or an index past the end of the text.
func endOfString(text []byte, start int) int {
	i := start + 1
	for ; i < len(text) && text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
		}
	}
	return i
}

// DecodeJSON is json.Unmarshal for text that passes CheckJSON.
func (l Limits) DecodeJSON(text []byte, v any) error {
	if err := l.CheckJSON(text); err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}
