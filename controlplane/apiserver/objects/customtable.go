package objects

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource/tableconvertor"
	metatable "k8s.io/apimachinery/pkg/api/meta/table"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/registry/rest"
)

// In a row template, each age is replaced by dateMarker, which JSON cannot contain, and by the seconds and nanoseconds of its date.
const (
	dateMarker   = 0
	dateByteSize = 8 + 4
)

// CustomTable is upstream's table convertor for a custom resource. Only its date columns depend on the time, so each row is
// cached as a template in which the ages are filled in for each request.
type CustomTable struct {
	rest.TableConvertor
	rawDates           rest.TableConvertor // prints the date columns as they are stored
	representationName string
}

// NewCustomTable returns the table for the printer columns of a CRD at a revision.
func NewCustomTable(columns []apiextensionsv1.CustomResourceColumnDefinition, revision int64) (*CustomTable, error) {
	convertor, err := tableconvertor.New(columns)
	if err != nil {
		return nil, err
	}
	dates := slices.DeleteFunc(slices.Clone(columns), func(c apiextensionsv1.CustomResourceColumnDefinition) bool { return c.Type != "date" })
	for i := range dates {
		dates[i].Type = "string"
	}
	rawDates, err := tableconvertor.New(dates)
	if err != nil {
		return nil, err
	}
	return &CustomTable{TableConvertor: convertor, rawDates: rawDates, representationName: fmt.Sprint("row template ", revision)}, nil
}

// appendRowStart appends the JSON of a row up to its object.
func (t *CustomTable) appendRowStart(b []byte, r *Resource, v *version) ([]byte, error) {
	f, err := v.representation(t.representationName, func(f *representation) (err error) {
		f.bytes, err = t.newTemplate(r, v)
		return err
	})
	if err != nil {
		return nil, err
	}
	r.c.Budget.cache(v, f, cap(f.bytes))
	for template := f.bytes; ; {
		text, rest, hasDate := bytes.Cut(template, []byte{dateMarker})
		if b = append(b, text...); !hasDate {
			return b, nil
		}
		date := metav1.Unix(int64(binary.BigEndian.Uint64(rest)), int64(binary.BigEndian.Uint32(rest[8:])))
		if b, err = appendCell(b, metatable.ConvertToHumanReadableDateType(date)); err != nil {
			return nil, err
		}
		template = rest[dateByteSize:]
	}
}

func (t *CustomTable) newTemplate(r *Resource, v *version) ([]byte, error) {
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	table, err := r.convertToRow(t.TableConvertor, v, f, nil)
	if err != nil {
		return nil, err
	}
	rawTable, err := r.convertToRow(t.rawDates, v, f, nil)
	if err != nil {
		return nil, err
	}
	cells, rawDates := table.Rows[0].Cells, rawTable.Rows[0].Cells[1:] // The first cell is the name.
	for i, column := range table.ColumnDefinitions {
		if column.Type != "date" {
			continue
		}
		// The cell is constant if the field is not a string, or is not a date.
		var date metav1.Time
		if text, ok := rawDates[0].(string); ok && cells[i] != nil && date.UnmarshalQueryParameter(text) == nil {
			cells[i] = date.Time
		}
		rawDates = rawDates[1:]
	}
	return appendCells(nil, cells, appendTemplateCell)
}

func appendTemplateCell(b []byte, cell any) ([]byte, error) {
	date, isDate := cell.(time.Time)
	if !isDate {
		return appendCell(b, cell)
	}
	b = binary.BigEndian.AppendUint64(append(b, dateMarker), uint64(date.Unix()))
	return binary.BigEndian.AppendUint32(b, uint32(date.Nanosecond())), nil
}
