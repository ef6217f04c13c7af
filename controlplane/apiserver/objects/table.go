package objects

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/registry/rest"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
)

// tableRows implements splice.TableRows for one request. It has at least one row.
type tableRows struct {
	listItems
	convertor rest.TableConvertor
	options   metav1.TableOptions
}

// Rows implements splice.ConvertibleItems.
func (l listItems) Rows() splice.TableRows {
	if l.r.c.Table == nil || slices.ContainsFunc(l.versions, (*version).isList) {
		return nil
	}
	convertor := l.r.c.Table()
	if convertor == nil {
		return nil
	}
	return &tableRows{listItems: l, convertor: convertor, options: metav1.TableOptions{NoHeaders: true}}
}

func (t *tableRows) Columns() ([]metav1.TableColumnDefinition, error) {
	table, err := t.convert(t.versions[0], &metav1.TableOptions{})
	if err != nil {
		return nil, err
	}
	return table.ColumnDefinitions, nil
}

// convert is like convertToRow. Any cell may contain an age, so the decoded object is cached instead of them.
func (t *tableRows) convert(v *version, options *metav1.TableOptions) (*metav1.Table, error) {
	f, err := t.r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	t.r.cacheDecoded(v, f)
	return t.r.convertToRow(t.convertor, v, f, options)
}

// convertToRow returns a table whose only row is v.
func (r *Resource) convertToRow(convertor rest.TableConvertor, v *version, decoded *representation, options *metav1.TableOptions) (*metav1.Table, error) {
	table, err := convertor.ConvertToTable(r.ctx, decoded.object, options)
	if err != nil {
		return nil, fmt.Errorf("convert %s to a table: %w", v.stored.Key(), err)
	}
	if len(table.Rows) != 1 {
		return nil, fmt.Errorf("the table of %s has %d rows instead of one", v.stored.Key(), len(table.Rows))
	}
	return table, nil
}

func (t *tableRows) Append(b []byte, i int, format *splice.Format) ([]byte, error) {
	b, err := t.appendRowStart(b, t.versions[i])
	if err != nil {
		return nil, err
	}
	if b = append(b, `,"object":`...); format.RowObject == nil {
		return append(b, "null}"...), nil
	}
	object, err := t.r.encodeItem(t.versions[i], format.RowObject)
	if err != nil {
		return nil, err
	}
	if format.Conversion == splice.TableWithObjects && !t.r.isCustom() { // As a list item, a built-in object omits its kind.
		b, object = append(b, `{"kind":"`+t.r.kind+`","apiVersion":"`+format.APIVersion+`",`...), object[1:]
	}
	return append(append(b, object...), '}'), nil
}

// appendRowStart appends the JSON of a row up to its object.
func (t *tableRows) appendRowStart(b []byte, v *version) ([]byte, error) {
	if custom, ok := t.convertor.(*CustomTable); ok {
		return custom.appendRowStart(b, t.r, v)
	}
	table, err := t.convert(v, &t.options)
	if err != nil {
		return nil, err
	}
	row := &table.Rows[0]
	if b, err = appendCells(b, row.Cells, appendCell); err != nil || len(row.Conditions) == 0 {
		return b, err
	}
	conditions, err := json.Marshal(row.Conditions)
	return append(append(b, `,"conditions":`...), conditions...), err
}

// appendCells appends the first field of a row.
func appendCells(b []byte, cells []any, appendOne func([]byte, any) ([]byte, error)) (_ []byte, err error) {
	b = append(b, `{"cells":[`...)
	for i, cell := range cells {
		if i > 0 {
			b = append(b, ',')
		}
		if b, err = appendOne(b, cell); err != nil {
			return nil, err
		}
	}
	return append(b, ']'), nil
}

// appendCell appends what json.Marshal returns, and is several times as fast for the usual cells.
func appendCell(b []byte, cell any) ([]byte, error) {
	switch cell := cell.(type) {
	case int64:
		return strconv.AppendInt(b, cell, 10), nil
	case string:
		if quoted, ok := appendSimpleString(b, cell); ok {
			return quoted, nil
		}
	}
	encoded, err := json.Marshal(cell)
	return append(b, encoded...), err
}

// appendSimpleString returns false if s needs other escapes than those of "<none>".
func appendSimpleString(b []byte, s string) (_ []byte, ok bool) {
	b = append(b, '"')
	for _, c := range []byte(s) {
		switch {
		case c == '<':
			b = append(b, `\u003c`...)
		case c == '>':
			b = append(b, `\u003e`...)
		case c < ' ' || c > '~' || c == '"' || c == '\\' || c == '&':
			return nil, false
		default:
			b = append(b, c)
		}
	}
	return append(b, '"'), true
}
