package sitefile

import (
	"encoding/json"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

const durationPattern = `^[-+]?(0|(([0-9]+\.?[0-9]*|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))+)$`

// Schema returns the JSON Schema of File. It covers keys, types and enumerations. Only Parse checks ranges and files.
func Schema() (*jsonschema.Schema, error) {
	schema, err := jsonschema.For[File](&jsonschema.ForOptions{TypeSchemas: map[reflect.Type]*jsonschema.Schema{
		// YAML reads an unquoted 0 as a number.
		reflect.TypeFor[peer.Duration](): {Types: []string{"string", "integer"}, Pattern: durationPattern, Minimum: new(0.0), Maximum: new(0.0)},
		reflect.TypeFor[config.Value]():  {Types: []string{"string", "number"}},
	}})
	if err != nil {
		return nil, err
	}
	annotate(schema, fileType)
	schema.Schema, schema.Title = "http://json-schema.org/draft-07/schema#", "Tripod site file"
	schema.Properties[formatKey].Enum = []any{Format}
	for _, key := range siteconfig.Keys() {
		schema.Properties[key].Default = siteconfig.Settings(nil).Get(key).Value
	}
	nodeDefaults, err := json.Marshal(config.Default())
	if err != nil {
		return nil, err
	}
	return schema, setDefaults(schema.Properties[siteconfig.NodesKey].Properties["settings"], nodeDefaults)
}

// annotate adds the descriptions and the values of the tag enum. It also removes null, which the parser refuses.
func annotate(schema *jsonschema.Schema, t reflect.Type) {
	schema.Types = slices.DeleteFunc(slices.Clone(schema.Types), func(name string) bool { return name == "null" })
	if len(schema.Types) == 1 {
		schema.Type, schema.Types = schema.Types[0], nil
	}
	switch t.Kind() {
	case reflect.Pointer:
		annotate(schema, t.Elem())
	case reflect.Slice:
		annotate(schema.Items, t.Elem())
	case reflect.Map:
		annotate(schema.AdditionalProperties, t.Elem())
	case reflect.Struct:
		for key, field := range yamlfile.Fields(t) {
			property := schema.Properties[key]
			annotate(property, field.Type)
			property.Description = descriptions[fieldName(t, field)]
			if property.Items != nil {
				property = property.Items
			}
			for value := range strings.FieldsFuncSeq(field.Tag.Get("enum"), func(r rune) bool { return r == ',' }) {
				property.Enum = append(property.Enum, value)
			}
		}
	}
}

// declaringType returns t, or the embedded struct that has the field.
func declaringType(t reflect.Type, field reflect.StructField) reflect.Type {
	if len(field.Index) == 1 {
		return t
	}
	return t.FieldByIndex(field.Index[:len(field.Index)-1]).Type
}

// fieldName returns a field's key in descriptions, such as peer.SiteConfig.BackupKeep.
func fieldName(t reflect.Type, field reflect.StructField) string {
	t = declaringType(t, field)
	return path.Base(t.PkgPath()) + "." + t.Name() + "." + field.Name
}

// setDefaults gives the keys of a section the values that a JSON object has for them.
func setDefaults(section *jsonschema.Schema, defaults json.RawMessage) error {
	var values map[string]json.RawMessage
	if err := json.Unmarshal(defaults, &values); err != nil {
		return err
	}
	for key, property := range section.Properties {
		switch value := values[key]; {
		case value == nil || string(value) == "null":
		case len(property.Properties) == 0:
			property.Default = value
		default:
			if err := setDefaults(property, value); err != nil {
				return err
			}
		}
	}
	return nil
}
