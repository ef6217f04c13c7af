package inputlimit

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func drawValue(t *rapid.T, levels int) any {
	switch kind := rapid.IntRange(0, 3).Draw(t, "kind"); {
	case levels == 0 || kind == 0:
		return rapid.StringMatching(`[a-z,:{\[]{0,5}`).Draw(t, "text")
	case kind == 1:
		list := []any{}
		for range rapid.IntRange(0, 4).Draw(t, "items") {
			list = append(list, drawValue(t, levels-1))
		}
		return list
	}
	object := map[string]any{}
	for range rapid.IntRange(0, 4).Draw(t, "members") {
		object[rapid.StringMatching(`[a-z]{1,30}`).Draw(t, "key")] = drawValue(t, levels-1)
	}
	return object
}

func appendCBOR(t *rapid.T, data []byte, value any) []byte {
	indefinite := rapid.Bool().Draw(t, "indefinite")
	appendHead := func(majorType byte, length int) {
		if rapid.Bool().Draw(t, "tagged") {
			data = append(data, 0xd9, 0xd9, 0xf7)
		}
		if indefinite {
			data = append(data, majorType<<5|31)
		} else {
			data = binary.BigEndian.AppendUint16(append(data, majorType<<5|25), uint16(length))
		}
	}
	switch value := value.(type) {
	case string:
		indefinite = false
		appendHead(cborText, len(value))
		data = append(data, value...)
	case []any:
		appendHead(cborArray, len(value))
		for _, item := range value {
			data = appendCBOR(t, data, item)
		}
	case map[string]any:
		appendHead(cborMap, len(value))
		for key, member := range value {
			data = appendCBOR(t, appendCBOR(t, data, key), member)
		}
	}
	if indefinite {
		data = append(data, cborBreak)
	}
	return data
}

func TestProperty_AllFormatsHaveTheSameShape(t *testing.T) {
	property.Check(t, 300, func(t *rapid.T) {
		value := []any{drawValue(t, 4), "", ""}
		var want Counter
		if err := want.AddDecoded(Request, value); err != nil {
			t.Fatal(err)
		}
		text, err := json.MarshalIndent(value, "", " ")
		if err != nil {
			t.Fatal(err)
		}
		l := Request
		l.Values, l.ListItems, l.PathBytes = want.shape.Values, want.shape.ListItems, want.shape.PathBytes
		lowered := rapid.SampledFrom([]*int{nil, &l.Values, &l.ListItems, &l.PathBytes}).Draw(t, "lowered")
		if lowered != nil {
			*lowered--
		}
		wantVerdict(t, l.CheckJSON(text), lowered != nil)
		wantVerdict(t, l.CheckYAML(append([]byte("# YAML\n"), text...)), lowered != nil)
		if lowered != &l.PathBytes { // The path of CBOR includes the heads of the keys.
			l.PathBytes = 0
			wantVerdict(t, l.CheckCBOR(appendCBOR(t, nil, value)), lowered != nil)
		}
	})
}

func TestMeasureJSON_FindsHugeNumbers(t *testing.T) {
	for scalar, isHuge := range map[string]bool{
		`"1e-1000"`: true, `1E+1000 `: true, `"\u0031e1000"`: true, `"\u00a0.5e1000\n"`: true, `"` + strings.Repeat("1", 1001) + `Ki"`: true,
		`"1e-999"`: false, `"1e1000x"`: false, `"12345e6789-0000"`: false, `"text"`: false, `""`: false, `100`: false,
	} {
		shape, err := Request.MeasureJSON([]byte(`{"1e1000":0,"a":[{"\u0062":` + scalar + `}]}`))
		var want [][]string
		if isHuge {
			want = [][]string{{"a", "b"}}
		}
		if err != nil || !reflect.DeepEqual(shape.HugeNumbers, want) {
			t.Errorf("%.30s: got %v and %v, want %v", scalar, shape.HugeNumbers, err, want)
		}
	}
}

type testMessage struct {
	Children []testMessage          `protobuf:"bytes,1,rep"`
	Data     []byte                 `protobuf:"bytes,2,opt"`
	Numbers  []int64                `protobuf:"varint,3,rep"`
	ByName   map[string]testMessage `protobuf:"bytes,4,rep"`
}

func TestMeasureProtobuf(t *testing.T) {
	field := func(number protowire.Number, content string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
	}
	l := Request
	l.ListItems, l.Depth = 10, 3
	children := strings.Repeat(field(1, ""), 11)
	for name, c := range map[string]struct {
		message string
		want    error
	}{
		"few messages":          {message: children[2:]},
		"many messages":         {message: children, want: ErrExceeded},
		"messages in a map":     {message: field(4, field(1, "key")+field(2, children)), want: ErrExceeded},
		"data that looks alike": {message: field(2, children)},
		"packed numbers":        {message: field(3, strings.Repeat("\x01", 11)), want: ErrExceeded},
		"nested":                {message: field(1, field(1, field(1, ""))), want: ErrExceeded},
		"truncated":             {message: children[:3], want: ErrInvalidProtobuf},
		"map value as a number": {message: field(4, "\x10\x02\x0a\x00"), want: ErrInvalidProtobuf},
	} {
		if _, err := l.MeasureProtobuf([]byte(c.message), reflect.TypeFor[testMessage]()); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
