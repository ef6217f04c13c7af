package customwrites

import (
	"strings"
	"sync"

	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/interpreter"
	structuralschema "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	"k8s.io/apiserver/pkg/cel/common"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/unexported"
)

// activationFactory gives CEL rules their variables. The second result is for the rules with an optional oldSelf.
type activationFactory = func(schema *structuralschema.Structural, value, old any) (interpreter.Activation, interpreter.Activation)

// withCachedSchemas returns a copy of upstream's compiled rules in which self has a cachedSchema. rules may be nil.
func withCachedSchemas(r *unexported.Reader, rules *cel.Validator) *cel.Validator {
	if rules == nil {
		return nil
	}
	copied := new(*rules)
	copied.Items, copied.AdditionalProperties = withCachedSchemas(r, rules.Items), withCachedSchemas(r, rules.AdditionalProperties)
	copied.Properties = make(map[string]cel.Validator, len(rules.Properties))
	for name, property := range rules.Properties {
		copied.Properties[name] = *withCachedSchemas(r, &property)
	}
	if factory := unexported.Field[*activationFactory](r, copied, "celActivationFactory"); factory != nil {
		*factory = withCachedSchema(*factory, mayReadOldValue(rules))
	}
	return copied
}

func withCachedSchema(upstream activationFactory, mayReadOld bool) activationFactory {
	var once sync.Once
	var cached cachedSchema
	return func(schema *structuralschema.Structural, value, old any) (interpreter.Activation, interpreter.Activation) {
		once.Do(func() { cached.Schema = &model.Structural{Structural: schema} }) // Each call has an equal schema.
		self := common.UnstructuredToVal(value, &cached)
		if !mayReadOld {
			variables := &activation{self: self}
			return variables, variables
		}
		required, optional := upstream(schema, value, old)
		return &activation{self, required}, &activation{self, optional}
	}
}

// activation has the variable self, and takes oldSelf from another activation, which may be nil.
type activation struct {
	self   ref.Val
	others interpreter.Activation
}

func (a *activation) ResolveName(name string) (any, bool) {
	if name == cel.ScopedVarName {
		return a.self, true
	}
	if a.others == nil {
		return nil, false
	}
	return a.others.ResolveName(name)
}

func (a *activation) Parent() interpreter.Activation { return nil }

// cachedSchema keeps the schemas of its children once a rule has used them. Upstream's adaptor copies the schemas of all
// fields of an object three times whenever a rule reads one field.
type cachedSchema struct {
	common.Schema
	once       sync.Once
	properties map[string]common.Schema
	items      common.Schema
}

func (s *cachedSchema) Properties() map[string]common.Schema {
	s.once.Do(s.load)
	return s.properties
}

func (s *cachedSchema) Items() common.Schema {
	s.once.Do(s.load)
	return s.items
}

func (s *cachedSchema) load() {
	s.properties = s.Schema.Properties()
	for name, property := range s.properties {
		s.properties[name] = &cachedSchema{Schema: property}
	}
	if items := s.Schema.Items(); items != nil {
		s.items = &cachedSchema{Schema: items}
	}
}

// mayReadOldValue reports whether there may be a transition rule. rules may be nil.
func mayReadOldValue(rules *cel.Validator) bool {
	if rules == nil {
		return false
	}
	for _, rule := range rules.Schema.XValidations {
		if strings.Contains(rule.Rule, cel.OldScopedVarName) {
			return true
		}
	}
	for _, property := range rules.Properties {
		if mayReadOldValue(&property) {
			return true
		}
	}
	return len(rules.AllOfValidators) > 0 || mayReadOldValue(rules.Items) || mayReadOldValue(rules.AdditionalProperties)
}
