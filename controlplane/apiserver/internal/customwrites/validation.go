package customwrites

import (
	"context"
	"reflect"
	"strconv"

	structuralschema "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
)

// maxRecordedDepth is the depth of the deepest fields whose results are recorded, such as spec.template. The items
// of such a list are recorded too. Each level hashes the object once more.
const maxRecordedDepth = 2

// validator runs upstream's schema validator and CEL rules on the parts of an object that have not passed them before.
// It does not ratchet, so it is stricter than upstream, and it stops at the first error.
type validator struct {
	schema *spec.Schema
	rules  *cel.Validator // nil if the schema has none
	valid  check
}

// accepts reports whether the schema and the rules certainly give no error and no warning. old is nil for a new object.
func (v validator) accepts(ctx context.Context, content, old map[string]any) bool {
	run := &validation{ctx: ctx, valid: v.valid, budget: celconfig.RuntimeCELCostBudget}
	root := part{schema: v.schema, rules: v.rules, value: content}
	if old != nil {
		root.old = old
	}
	run.validate(root)
	return !run.failed
}

// validation is the state of one call of accepts.
type validation struct {
	ctx    context.Context
	valid  check
	budget int64 // the remaining cost of CEL rules
	failed bool
}

// part is a value in an object, with its previous value. Its schema and its rules may be nil.
type part struct {
	schema     *spec.Schema
	rules      *cel.Validator
	value, old any
	path       string // only set up to maxRecordedDepth
	depth      int
}

func (v *validation) validate(p part) {
	if v.failed {
		return
	}
	key, isRecordable := v.keyOf(p)
	if !isRecordable {
		v.validateChildren(p)
		return
	}
	if cost, hasPassed := key.lookup(); hasPassed {
		v.budget -= int64(cost)
		v.failed = v.budget <= 0
		return
	}
	before := v.budget
	if v.validateChildren(p); !v.failed {
		key.recordPass(uint32(before - v.budget))
	}
}

// keyOf returns false for a scalar, and for a changed part whose result depends on its previous value.
func (v *validation) keyOf(p part) (checkKey, bool) {
	_, isObject := p.value.(map[string]any)
	_, isList := p.value.([]any)
	switch {
	case p.path == "" || !isObject && !isList:
		return checkKey{}, false
	case p.old == nil || !mayReadOldValue(p.rules):
		return v.valid.keyOfValue("new"+p.path, p.value)
	case identical(p.value, p.old):
		return v.valid.keyOfValue("unchanged"+p.path, p.value)
	}
	return checkKey{}, false
}

// validateChildren validates each field of an object or item of a list as a part of its own, and then the rest. That
// also saves the schema validator from copying the schema of every field that is absent.
func (v *validation) validateChildren(p part) {
	switch value := p.value.(type) {
	case map[string]any:
		if p.schema == nil || p.schema.AdditionalProperties != nil || len(p.schema.Properties) == 0 {
			break
		}
		for name := range value {
			v.validate(p.field(name))
		}
		p = p.withoutChildren()
	case []any:
		if p.path == "" || p.schema == nil || p.schema.Items == nil || p.schema.Items.Schema == nil {
			break
		}
		item := part{schema: p.schema.Items.Schema, path: p.path + "[]", depth: maxRecordedDepth}
		if p.rules != nil {
			item.rules = p.rules.Items
		}
		if mayReadOldValue(item.rules) { // Upstream has to pair the items with the old ones.
			break
		}
		for _, item.value = range value {
			v.validate(item)
		}
		p = p.withoutChildren()
	}
	v.validateWhole(p)
}

func (p part) withoutChildren() part {
	p.schema = new(*p.schema)
	p.schema.Properties, p.schema.Items = nil, nil
	if p.rules != nil {
		p.rules = new(*p.rules)
		p.rules.Properties, p.rules.Items = nil, nil
	}
	return p
}

func (p part) field(name string) part {
	object, _ := p.value.(map[string]any)
	child := part{value: object[name], depth: p.depth + 1}
	if schema, ok := p.schema.Properties[name]; ok {
		child.schema = new(schema)
	}
	if p.rules != nil {
		if rules, ok := p.rules.Properties[name]; ok {
			child.rules = new(rules)
		}
		if old, ok := p.old.(map[string]any); ok && cel.MapIsCorrelatable(p.rules.Schema.XMapType) {
			child.old = old[name]
		}
	}
	if p.depth == 0 && !isHeaderField(name) || p.path != "" && p.depth < maxRecordedDepth {
		child.path = p.path + strconv.Quote(name)
	}
	return child
}

func (v *validation) validateWhole(p part) {
	if v.failed {
		return
	}
	if p.schema != nil && !validate.NewSchemaValidator(p.schema, nil, "", strfmt.Default, v.delegateChildren).Validate(p.value).IsValid() {
		v.failed = true
	}
	if v.failed || p.rules == nil {
		return
	}
	errs, budget := p.rules.Validate(v.ctx, nil, nil, p.value, p.old, v.budget)
	v.budget, v.failed = budget, len(errs) > 0 || budget <= 0
}

// delegateChildren makes the schema validator hand the items of a list or map back to v.
func (v *validation) delegateChildren(options *validate.SchemaValidatorOptions) {
	options.NewValidatorForField = func(_ string, schema *spec.Schema, _ any, _ string, _ strfmt.Registry, _ ...validate.Option) validate.ValueValidator {
		return itemValidator{v, schema}
	}
	options.NewValidatorForIndex = func(_ int, schema *spec.Schema, _ any, _ string, _ strfmt.Registry, _ ...validate.Option) validate.ValueValidator {
		return itemValidator{v, schema}
	}
}

// itemValidator reports an error only to its validation.
type itemValidator struct {
	validation *validation
	schema     *spec.Schema
}

func (itemValidator) SetPath(string)                 {}
func (itemValidator) Applies(any, reflect.Kind) bool { return true }

func (i itemValidator) Validate(value any) *validate.Result {
	i.validation.validate(part{schema: i.schema, value: value, depth: maxRecordedDepth})
	return new(validate.Result)
}

// listsAndEmbeddedResources returns the parts of a schema that upstream's strategy checks apart from the schema
// validator and the rules: the uniqueness of list items, and the metadata of embedded resources. It may return nil.
func listsAndEmbeddedResources(s *structuralschema.Structural) *structuralschema.Structural {
	if s == nil {
		return nil
	}
	reduced := structuralschema.Structural{Extensions: s.Extensions, Items: listsAndEmbeddedResources(s.Items)}
	for name, property := range s.Properties {
		child := listsAndEmbeddedResources(&property)
		if child == nil {
			continue
		}
		if reduced.Properties == nil {
			reduced.Properties = map[string]structuralschema.Structural{}
		}
		reduced.Properties[name] = *child
	}
	if s.AdditionalProperties != nil {
		if child := listsAndEmbeddedResources(s.AdditionalProperties.Structural); child != nil {
			reduced.AdditionalProperties = &structuralschema.StructuralOrBool{Structural: child, Bool: true}
		}
	}
	isChecked := s.XEmbeddedResource || s.XListType != nil && *s.XListType != "atomic"
	if !isChecked && reduced.Items == nil && reduced.Properties == nil && reduced.AdditionalProperties == nil {
		return nil
	}
	return new(reduced)
}
