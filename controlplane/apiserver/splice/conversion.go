package splice

import (
	"net/http"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Conversion is what a client asks to receive in place of each object. It is empty for the objects themselves.
type Conversion string

// The conversions that can be spliced. All of them are to meta.k8s.io/v1.
const (
	Metadata            Conversion = "metadata"              // a PartialObjectMetadata, as JSON or protobuf
	Table               Conversion = "table"                 // a TableRow with the object's metadata, as JSON
	TableWithObjects    Conversion = "table with objects"    // a TableRow with the whole object, as JSON
	TableWithoutObjects Conversion = "table without objects" // a TableRow with only its cells, as JSON
)

// IsTable reports whether the items are the rows of a table.
func (c Conversion) IsTable() bool {
	return c == Table || c == TableWithObjects || c == TableWithoutObjects
}

// ConvertibleItems are Items that honor the conversion Metadata, and may have a table.
type ConvertibleItems interface {
	Items
	// Rows returns the items as the rows of a table, or nil if upstream has to build the table.
	Rows() TableRows
}

// TableRows are the rows of a table.
type TableRows interface {
	Items
	// Columns describes the cells. It replaces the handler's columns, which can differ for a moment after a CRD has changed.
	Columns() ([]metav1.TableColumnDefinition, error)
}

// maxAcceptClauses is small enough that upstream's sorting of the clauses keeps equal ones in their order.
const maxAcceptClauses = 8

// requestedConversion returns the conversion that upstream is certain to negotiate for r, or "". Without q parameters, it
// takes the first clause that it supports.
func requestedConversion(r *http.Request) Conversion {
	accept := r.Header.Get("Accept")
	first, _, _ := strings.Cut(accept, ",")
	parts := strings.Split(first, ";")
	mediaType, parameters := parts[0], parts[1:]
	if strings.Contains(accept, "q") || strings.Count(accept, ",") >= maxAcceptClauses ||
		len(parameters) != 3 || !slices.Contains(parameters, "g="+metav1.GroupName) || !slices.Contains(parameters, "v=v1") {
		return ""
	}
	isJSON := mediaType == runtime.ContentTypeJSON
	if slices.Contains(parameters, "as=PartialObjectMetadataList") && (isJSON || mediaType == runtime.ContentTypeProtobuf) {
		return Metadata
	}
	if slices.Contains(parameters, "as=Table") && isJSON {
		switch metav1.IncludeObjectPolicy(r.URL.Query().Get("includeObject")) {
		case "", metav1.IncludeMetadata:
			return Table
		case metav1.IncludeObject:
			return TableWithObjects
		case metav1.IncludeNone:
			return TableWithoutObjects
		}
	}
	return ""
}
