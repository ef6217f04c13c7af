package inputlimit

import "encoding/json"

// CheckJSON refuses JSON that is past a limit. Three bytes of JSON can decode to a struct of hundreds of bytes. It leaves
// syntax errors to the caller's decoder.
func (l Limits) CheckJSON(text []byte) error {
	_, err := l.MeasureJSON(text)
	return err
}

// MeasureJSON is like CheckJSON, and also returns the shape.
func (l Limits) MeasureJSON(text []byte) (shape Shape, err error) {
	if err := l.CheckSize(int64(len(text))); err != nil {
		return shape, err
	}
	err = shape.addJSON(&l, text, top)
	return shape, err
}

// openCollection is an array or object whose end has not been read yet.
type openCollection struct {
	at     position
	isList bool
	// key is the last key of an object, with its quotes.
	key []byte
}

func (s *Shape) addJSON(l *Limits, text []byte, at position) error {
	open := make([]openCollection, 0, 16)
	var scalar []byte
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch c {
		case ' ', '\t', '\n', '\r':
			continue
		case ']', '}':
			open = open[:max(len(open)-1, 0)]
			continue
		case ',', ':':
		case '[', '{':
			if err := s.add(l, at); err != nil {
				return err
			}
			open = append(open, openCollection{at: at, isList: c == '['})
		default:
			if err := s.add(l, at); err != nil {
				return err
			}
			end := endOfScalar(text, i)
			scalar, i = text[i:end], end-1
			if !at.isKey && isHugeJSONNumber(scalar) {
				s.addHugeNumber(open)
			}
			continue
		}
		if len(open) == 0 {
			continue
		}
		switch parent := &open[len(open)-1]; {
		case parent.isList:
			at = parent.at.item()
		case c == ':':
			parent.key, at = scalar, parent.at.member(max(len(scalar)-len(`""`), 0))
		default:
			at = parent.at.key()
		}
	}
	return nil
}

// endOfScalar returns the index after the string, number or literal at start.
func endOfScalar(text []byte, start int) int {
	if text[start] == '"' {
		return min(endOfString(text, start)+1, len(text))
	}
	for i := start + 1; i < len(text); i++ {
		switch text[i] {
		case ',', ':', '[', ']', '{', '}', '"':
			return i
		}
	}
	return len(text)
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
