package writeroutes

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	apiresource "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/structured-merge-diff/v6/schema"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
)

// structLayout describes a versioned Go struct as JSON sees it, with the fields of inline structs among its own.
type structLayout struct{ fields []fieldLayout }

type fieldLayout struct {
	index []int
	name  string
	// optional says that JSON can lack the field.
	optional bool
	// composite is false for a string, number or boolean, or a pointer to one. Only those can be keys of a list.
	composite bool
	// nested is set for a struct or a pointer to one, if its fields are independent of each other. They are not if JSON omits
	// the struct when all are zero, or if a strategic merge patch replaces it as a whole.
	nested *structLayout
	// item is set for a list of structs, and keys has the fields that identify an item. An atomic list has none.
	item *structLayout
	keys []fieldLayout
}

var (
	quantityType, intOrStringType = reflect.TypeFor[apiresource.Quantity](), reflect.TypeFor[intstr.IntOrString]()
	timeType, microTimeType       = reflect.TypeFor[metav1.Time](), reflect.TypeFor[metav1.MicroTime]()
	fieldsV1Type                  = reflect.TypeFor[metav1.FieldsV1]()
	// knownMarshalers are the types with their own JSON encoding that a layout may contain.
	knownMarshalers = []reflect.Type{quantityType, intOrStringType, timeType, microTimeType, fieldsV1Type}
)

// newLayout returns nil if an object of the example's type can violate the schema of empty, as embedded JSON can.
func newLayout(example runtime.Object, empty *typed.TypedValue) *structLayout {
	b := layoutBuilder{schema: empty.Schema(), known: map[reflect.Type]*structLayout{}}
	layout := b.structOf(reflect.TypeOf(example).Elem(), empty.TypeRef())
	if _, hasMetadata := example.(object); b.unsupported || !hasMetadata {
		return nil
	}
	return layout
}

type layoutBuilder struct {
	schema      *schema.Schema
	known       map[reflect.Type]*structLayout
	unsupported bool
}

// structOf returns nil for a type that is not a plain struct or a pointer to one.
func (b *layoutBuilder) structOf(goType reflect.Type, ref schema.TypeRef) *structLayout {
	if goType.Kind() == reflect.Pointer {
		goType = goType.Elem()
	}
	if reflect.PointerTo(goType).Implements(reflect.TypeFor[json.Marshaler]()) || goType.Kind() == reflect.Interface {
		b.unsupported = b.unsupported || !slices.Contains(knownMarshalers, goType)
		return nil
	}
	if goType.Kind() != reflect.Struct {
		return nil
	}
	layout, ok := b.known[goType]
	if !ok {
		layout = &structLayout{}
		b.known[goType] = layout
		atom, _ := b.schema.Resolve(ref)
		b.addFields(layout, goType, nil, atom.Map)
	}
	return layout
}

func (b *layoutBuilder) addFields(layout *structLayout, goType reflect.Type, parent []int, members *schema.Map) {
	if members == nil {
		b.unsupported = true
		return
	}
	for field := range goType.Fields() {
		index := slices.Concat(parent, field.Index)
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" && field.Anonymous && field.Type.Kind() == reflect.Struct {
			b.addFields(layout, field.Type, index, members)
			continue
		}
		member, ok := members.FindField(name)
		if !ok {
			b.unsupported = true
			return
		}
		f := fieldLayout{index: index, name: name, optional: options != "" && member.Default == nil, composite: !isScalar(field.Type)}
		b.describeValue(&f, field.Type, member.Type)
		isOmittedIfZero := field.Type.Kind() == reflect.Struct && strings.Contains(options, "omitzero")
		if isOmittedIfZero || strings.Contains(field.Tag.Get("patchStrategy"), "replace") {
			f.nested = nil
		}
		layout.fields = append(layout.fields, f)
	}
}

func (b *layoutBuilder) describeValue(f *fieldLayout, goType reflect.Type, ref schema.TypeRef) {
	f.nested = b.structOf(goType, ref)
	atom, _ := b.schema.Resolve(ref)
	switch {
	case goType.Kind() == reflect.Map && atom.Map != nil:
		b.describeValue(&fieldLayout{}, goType.Elem(), atom.Map.ElementType)
	case goType.Kind() == reflect.Slice && atom.List != nil:
		item := b.structOf(goType.Elem(), atom.List.ElementType)
		if goType.Elem().Kind() == reflect.Struct {
			f.item = item
		}
		if atom.List.ElementRelationship != schema.Associative || goType.Elem().Kind() != reflect.Pointer && isScalar(goType.Elem()) {
			return
		}
		if f.item != nil {
			f.keys = slices.DeleteFunc(slices.Clone(item.fields), func(key fieldLayout) bool { return !slices.Contains(atom.Keys, key.name) })
		}
		// The field manager refuses an item that has none of its keys.
		hasRequiredKey := slices.ContainsFunc(f.keys, func(key fieldLayout) bool { return !key.optional })
		hasCompositeKey := slices.ContainsFunc(f.keys, func(key fieldLayout) bool { return key.composite })
		b.unsupported = b.unsupported || !hasRequiredKey || hasCompositeKey || len(f.keys) != len(atom.Keys)
	}
}

func isScalar(goType reflect.Type) bool {
	if goType.Kind() == reflect.Pointer {
		goType = goType.Elem()
	}
	return goType.Kind() <= reflect.Float64 || goType.Kind() == reflect.String
}
