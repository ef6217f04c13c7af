package generatedvalues

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Target is an object of the rendering that is about to be applied.
type Target struct {
	Manifest *unstructured.Unstructured
	// Live is the object in the cluster, or nil.
	Live *unstructured.Unstructured
	// AtInstall is the manifest for an installation if that is another one, or nil.
	AtInstall *unstructured.Unstructured
}

// Resolve finds the cluster's counterparts of a package's values. With useRecorded, it also keeps what an earlier
// operation has marked as generated, for a rollback to a package that does not list its values.
//
// An error names the fields whose values cannot be kept. The Substitution is still valid for all others.
func Resolve(values Values, targets []Target, useRecorded bool) (*Substitution, error) {
	s := &Substitution{values: values, current: map[string]string{}, kept: map[*object]map[string]keptField{}}
	for _, t := range targets {
		s.kept[t.Manifest] = map[string]keptField{}
		s.keepInstallOnlyFields(t)
		if useRecorded {
			s.keepRecordedValues(t)
		}
	}
	// A field that is nothing but a value is the most reliable source, so those come first.
	all := s.occurrences(targets)
	s.sources = all
	for _, o := range all {
		if o.text == o.value && o.live != "" {
			s.kept[o.manifest][o.name] = keptField{field: field{o.path, o.live, o.inline}}
			s.current[o.value] = cmp.Or(s.current[o.value], o.live)
		}
	}
	for _, o := range all {
		if s.current[o.value] == "" && o.live != "" {
			if found, ok := s.values.locate(o.value, o.text, o.live); ok {
				s.current[o.value] = found
			}
		}
	}
	for _, t := range targets { // An earlier release has installed the package's own values.
		for _, f := range fieldsOf(t.Live) {
			for _, value := range values.in(f.text) {
				s.current[value] = cmp.Or(s.current[value], value)
			}
		}
	}
	s.buildReplacer(all)
	var errs []error
	for _, o := range all {
		errs = append(errs, s.checkResolved(o, all))
	}
	return s, errors.Join(errs...)
}

// occurrence is a generated value in a field of a manifest.
type occurrence struct {
	field
	manifest    *object
	name, value string
	live        string // the field's text in the cluster
	recorded    bool   // whether the live object's annotation names the field
	// mayHaveMoved is set if the live object has a generated value in an inline field that the manifest lacks.
	mayHaveMoved bool
}

// occurrences leaves out inline copies of other fields, which follow their originals.
func (s *Substitution) occurrences(targets []Target) (all []occurrence) {
	var originals Values
	for _, t := range targets {
		fields, live, recorded := fieldsOf(t.Manifest), fieldsOf(t.Live), sortedKeys(recordedPositions(t.Live))
		mayHaveMoved := slices.ContainsFunc(recorded, func(name string) bool { return live[name].inline && len(s.values.in(fields[name].text)) == 0 })
		for _, name := range sortedKeys(fields) {
			f := fields[name]
			for _, value := range s.values.in(f.text) {
				all = append(all, occurrence{f, t.Manifest, name, value, live[name].text, slices.Contains(recorded, name), mayHaveMoved})
				if !f.inline {
					originals = append(originals, value, encode(value), encode(f.text))
				}
			}
		}
	}
	return slices.DeleteFunc(all, func(o occurrence) bool { return o.inline && !o.recorded && len(originals.in(o.value)) > 0 })
}

// keepInstallOnlyFields covers a chart that generates a value for an installation, and only looks it up for an upgrade.
func (s *Substitution) keepInstallOnlyFields(t Target) {
	fields, live := fieldsOf(t.Manifest), fieldsOf(t.Live)
	for name, f := range fieldsOf(t.AtInstall) {
		if len(s.values.in(f.text)) > 0 && fields[name].text == "" && live[name].text != "" {
			if !f.inline {
				s.kept[t.Manifest][name] = keptField{field: live[name]}
			} else if empty, ok := fields[name]; ok {
				s.kept[t.Manifest][name] = keptField{field: field{empty.path, live[name].text, true}}
			}
		}
	}
}

// keepRecordedValues keeps the values that the live object's annotation names and the package does not list.
func (s *Substitution) keepRecordedValues(t Target) {
	fields, live := fieldsOf(t.Manifest), fieldsOf(t.Live)
	for name, position := range recordedPositions(t.Live) {
		switch f, current := fields[name], live[name].text; {
		case current == "", len(s.values.in(f.text)) > 0:
		case f.text != "":
			recorded := position.valuesIn(current)
			for _, value := range recorded {
				// The package may have a common word as its password, which must not be replaced in other places.
				if found, ok := recorded.locate(value, current, f.text); ok && looksRandom(t.Manifest, difference{found, value}) {
					s.current[found], f.text = value, strings.ReplaceAll(f.text, found, value)
				} else if ok && strings.Count(f.text, found) == 1 {
					f.text = strings.Replace(f.text, found, value, 1)
				}
			}
			if !slices.ContainsFunc(recorded, func(value string) bool { return !strings.Contains(f.text, value) }) {
				s.kept[t.Manifest][name] = keptField{f, positionOf(recorded, f.text)}
			}
		case isSecret(t.Manifest) && !live[name].inline: // The newer version may have encrypted data with this key.
			s.kept[t.Manifest][name] = keptField{live[name], position}
		}
	}
}

func (s *Substitution) checkResolved(o occurrence, all []occurrence) error {
	if s.current[o.value] != "" || s.replacer.Replace(o.value) != o.value {
		return nil
	}
	if o.live != "" || o.mayHaveMoved {
		return fmt.Errorf("%s: %s has a generated value whose current counterpart cannot be found: pack the chart with that password or key as a value, or add its setting to that field in the cluster; use the current value unless the setting is new", keyOf(o.manifest), o.name)
	}
	for _, ca := range all {
		if current := s.current[ca.value]; ca.live != "" && current != "" && current != ca.value && isSignedBy(o.value, ca.value) {
			return fmt.Errorf("%s: %s is a new certificate that the current CA in %s has not signed: delete the chart's certificate Secrets to replace them all", keyOf(o.manifest), o.name, keyOf(ca.manifest))
		}
	}
	return nil
}
