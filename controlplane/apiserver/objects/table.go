package objects

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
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

// convert returns a table whose only row is v. Any cell may contain an age, so the decoded object is cached instead of them.
func (t *tableRows) convert(v *version, options *metav1.TableOptions) (*metav1.Table, error) {
	f, err := t.r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	t.r.cacheDecoded(v, f)
	table, err := t.convertor.ConvertToTable(t.r.ctx, f.object, options)
	if err != nil {
		return nil, fmt.Errorf("convert %s to a table: %w", v.stored.Key(), err)
	}
	if len(table.Rows) != 1 {
		return nil, fmt.Errorf("the table of %s has %d rows instead of one", v.stored.Key(), len(table.Rows))
	}
	return table, nil
}

func (t *tableRows) Append(b []byte, i int, format *splice.Format) ([]byte, error) {
	table, err := t.convert(t.versions[i], &t.options)
	if err != nil {
		return nil, err
	}
	row := &table.Rows[0]
	row.Object = runtime.RawExtension{}
	withoutObject, err := json.Marshal(row)
	if err != nil || format.RowObject == nil {
		return append(b, withoutObject...), err
	}
	b = append(b, bytes.TrimSuffix(withoutObject, []byte("null}"))...) // The object is the last field.
	object, err := t.r.encodeItem(t.versions[i], format.RowObject)
	if err != nil {
		return nil, err
	}
	if format.Conversion == splice.TableWithObjects && !t.r.isCustom() { // As a list item, a built-in object omits its kind.
		b, object = append(b, `{"kind":"`+t.r.kind+`","apiVersion":"`+format.APIVersion+`",`...), object[1:]
	}
	return append(append(b, object...), '}'), nil
}
