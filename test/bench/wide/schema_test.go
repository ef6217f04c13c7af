//go:build system

package wide

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

type (
	jsonSchema = apiextensionsv1.JSONSchemaProps
	celRules   = apiextensionsv1.ValidationRules
)

var (
	intOrString = []jsonSchema{{Type: "integer"}, {Type: "string"}}
	// specialSchemas has the types whose JSON form differs from their Go form.
	specialSchemas = map[reflect.Type]jsonSchema{
		reflect.TypeFor[resource.Quantity]():  {AnyOf: intOrString, XIntOrString: true, Pattern: `^[+-]?[0-9]+(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$`},
		reflect.TypeFor[intstr.IntOrString](): {AnyOf: intOrString, XIntOrString: true},
		reflect.TypeFor[metav1.Time]():        {Type: "string", Format: "date-time"},
		reflect.TypeFor[metav1.ObjectMeta]():  {Type: "object"},
	}
)

// schemaOf derives a schema from a Go type, as the generators of real operators do. Kubernetes' own types bring their
// descriptions, which are most of the size of a large CRD.
func (g generator) schemaOf(t reflect.Type) jsonSchema {
	if special, ok := specialSchemas[t]; ok {
		return special
	}
	switch t.Kind() {
	case reflect.Pointer:
		return g.schemaOf(t.Elem())
	case reflect.String:
		return jsonSchema{Type: "string"}
	case reflect.Bool:
		return jsonSchema{Type: "boolean"}
	case reflect.Int32, reflect.Int64:
		return jsonSchema{Type: "integer", Format: t.Kind().String()}
	case reflect.Slice:
		return jsonSchema{Type: "array", Items: &apiextensionsv1.JSONSchemaPropsOrArray{Schema: new(g.schemaOf(t.Elem()))}}
	case reflect.Map:
		return jsonSchema{Type: "object", AdditionalProperties: &apiextensionsv1.JSONSchemaPropsOrBool{Allows: true, Schema: new(g.schemaOf(t.Elem()))}}
	case reflect.Struct:
		object := jsonSchema{Type: "object", Properties: map[string]jsonSchema{}}
		g.addFields(&object, t)
		return object
	}
	panic(fmt.Sprintf("there is no schema for the type %v", t))
}

func (g generator) addFields(object *jsonSchema, t reflect.Type) {
	var descriptions map[string]string
	if documented, ok := reflect.Zero(t).Interface().(interface{ SwaggerDoc() map[string]string }); ok {
		descriptions = documented.SwaggerDoc()
	}
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" {
			g.addFields(object, field.Type)
			continue
		}
		property := g.schemaOf(field.Type)
		if name != "metadata" {
			property.Description = descriptions[name]
			if property.Description == "" {
				property.Description = g.sentence(8, 40)
			}
		}
		if key := field.Tag.Get("patchMergeKey"); key != "" {
			mergeByKey(&property, key)
		}
		if !strings.Contains(options, "omit") {
			object.Required = append(object.Required, name)
		}
		object.Properties[name] = property
	}
}

// mergeByKey makes a list associative, so that server-side apply tracks each item.
func mergeByKey(list *jsonSchema, key string) {
	list.XListType, list.XListMapKeys = new("map"), []string{key}
	if item := list.Items.Schema; !slices.Contains(item.Required, key) {
		item.Required = append(item.Required, key)
	}
}

// constrain changes one property of an object's schema.
func constrain(object *jsonSchema, name string, change func(property *jsonSchema)) {
	property := object.Properties[name]
	change(&property)
	object.Properties[name] = property
}

func jsonText(text string) apiextensionsv1.JSON { return apiextensionsv1.JSON{Raw: []byte(text)} }
