package customwrites

import (
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	// maxPooledBytes keeps a rare large object from holding memory in the pool.
	maxPooledBytes = 256 << 10
	// maxDepth is the nesting depth beyond which a value is left to upstream.
	maxDepth = 200
)

var errTooDeep = errors.New("the value is nested too deeply")

// jsonEncoder writes the same bytes as the compact JSON encoder that it wraps.
type jsonEncoder struct{ runtime.Encoder }

func (j jsonEncoder) Encode(object runtime.Object, w io.Writer) error {
	custom, ok := object.(*unstructured.Unstructured)
	if !ok || custom == nil {
		return j.Encoder.Encode(object, w)
	}
	e := newValueEncoder()
	defer e.release()
	if err := e.appendValue(custom.Object, 0); err != nil {
		return j.Encoder.Encode(object, w)
	}
	e.output = append(e.output, '\n')
	_, err := w.Write(e.output)
	return err
}

// valueEncoder encodes the content of an unstructured object as encoding/json does.
type valueEncoder struct {
	output []byte
	keys   []string // the sorted keys of each map that is being encoded
	// withTypes gives different output for values that JSON does not distinguish, such as 1 and 1.0. It is for hashing.
	withTypes bool
}

var valueEncoders = sync.Pool{New: func() any { return new(valueEncoder) }}

func newValueEncoder() *valueEncoder { return valueEncoders.Get().(*valueEncoder) }

func (e *valueEncoder) release() {
	if cap(e.output) > maxPooledBytes {
		return
	}
	*e = valueEncoder{output: e.output[:0], keys: slices.Delete(e.keys, 0, len(e.keys))}
	valueEncoders.Put(e)
}

func (e *valueEncoder) appendValue(value any, depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	switch value := value.(type) {
	case string:
		return e.appendString(value)
	case int64:
		e.output = strconv.AppendInt(e.output, value, 10)
		return nil
	case bool:
		e.output = strconv.AppendBool(e.output, value)
		return nil
	case map[string]any:
		if value != nil {
			return e.appendMap(value, depth)
		}
	case []any:
		if value != nil {
			return e.appendList(value, depth)
		}
	}
	return e.appendByReflection(value)
}

func (e *valueEncoder) appendMap(object map[string]any, depth int) error {
	if len(object) == 0 { // These are most of the managed fields.
		e.output = append(e.output, "{}"...)
		return nil
	}
	first := len(e.keys)
	for key := range object {
		e.keys = append(e.keys, key)
	}
	keys := e.keys[first:]
	slices.Sort(keys)
	e.output = append(e.output, '{')
	for i, key := range keys {
		if i > 0 {
			e.output = append(e.output, ',')
		}
		if err := e.appendString(key); err != nil {
			return err
		}
		e.output = append(e.output, ':')
		if err := e.appendValue(object[key], depth+1); err != nil {
			return err
		}
	}
	e.output = append(e.output, '}')
	e.keys = slices.Delete(e.keys, first, len(e.keys))
	return nil
}

func (e *valueEncoder) appendList(items []any, depth int) error {
	e.output = append(e.output, '[')
	for i, item := range items {
		if i > 0 {
			e.output = append(e.output, ',')
		}
		if err := e.appendValue(item, depth+1); err != nil {
			return err
		}
	}
	e.output = append(e.output, ']')
	return nil
}

func (e *valueEncoder) appendString(text string) (err error) {
	isPlain := true
	for i := range len(text) {
		switch c := text[i]; {
		case c == '<' || c == '>' || c == '&' || c == 0xe2: // encoding/json escapes these, and U+2028 and U+2029.
			return e.appendByReflection(text)
		case c < ' ' || c > '~' || c == '"' || c == '\\':
			isPlain = false
		}
	}
	if isPlain {
		e.output = append(append(append(e.output, '"'), text...), '"')
		return nil
	}
	e.output, err = jsontext.AppendQuote(e.output, text)
	return err
}

func (e *valueEncoder) appendByReflection(value any) error {
	if e.withTypes {
		e.output = fmt.Appendf(e.output, "%T(%#[1]v)", value)
		return nil
	}
	text, err := json.Marshal(value)
	e.output = append(e.output, text...)
	return err
}
