package generatedvalues

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// maxHarmlessLength is the length up to which a random text outside a Secret is not taken for a secret. It may be the
// minute and the hour of a schedule.
const maxHarmlessLength = 5

// Rendering is the output of a chart's templates, with the calls that a Recorder has seen.
type Rendering struct {
	Objects []*unstructured.Unstructured
	Calls   []Call
}

// Trace returns the calls that give a site its own values for a rendering. again is a second rendering with the same
// input. It stands in for a site: an error names the fields in which the calls do not turn the one into the other.
func Trace(rendering, again Rendering) ([]Call, error) {
	calls, againResults := explainedCalls(rendering.Calls, again.Calls)
	if err := checkCallsSuffice(rendering.Objects, again.Objects, calls, againResults); err != nil {
		return nil, err
	}
	return usedCalls(calls, rendering.Objects), nil
}

// HasAmbiguousEscape reports whether urlquery has left a random text unchanged that may have punctuation at a site. The
// rendering then does not show which of its copies must be escaped.
func HasAmbiguousEscape(calls []Call) bool {
	var mayHavePunctuation Values
	for _, call := range calls {
		switch call.Function {
		case "randBytes", "randAscii", "shuffle", "derivePassword":
			mayHavePunctuation = append(mayHavePunctuation, call.Results...)
		case "urlquery":
			if slices.Equal(call.Args[0], call.Results) && len(mayHavePunctuation.in(call.Results[0])) > 0 {
				return true
			}
		}
	}
	return false
}

// explainedCalls returns the calls whose results differ between two renderings, and whose arguments differ only by the
// results of earlier ones. It also returns their results in the second rendering.
func explainedCalls(first, second []Call) (calls []Call, secondResults []Values) {
	counterparts, found := map[string][]Call{}, replacements{}
	for _, call := range second {
		counterparts[call.Function] = append(counterparts[call.Function], call)
	}
	for _, call := range first {
		if len(counterparts[call.Function]) == 0 {
			continue
		}
		other := counterparts[call.Function][0]
		counterparts[call.Function] = counterparts[call.Function][1:]
		if slices.Equal(call.Results, other.Results) || len(call.Results[0]) < minResultLength {
			continue
		}
		isExplained := slices.EqualFunc(found.applyTo(call.Args), other.Args, slices.Equal)
		switch {
		// Other punctuation might need an escape that this text did not. Charts shuffle single characters into a password.
		case call.Function == "randAscii", call.Function == "shuffle" && !isExplained:
			call = Call{Function: redrawFunction, Args: []Values{call.Results}, Results: call.Results}
		case !isExplained:
			continue
		}
		found.add(call.Results, other.Results)
		calls, secondResults = append(calls, call), append(secondResults, other.Results)
	}
	return calls, secondResults
}

func checkCallsSuffice(objects, again []*object, calls []Call, againResults []Values) error {
	if len(objects) == len(again) { // Objects with random names are compared too.
		again = slices.Clone(again)
		for i, o := range objects {
			if !slices.ContainsFunc(again, func(other *object) bool { return keyOf(other) == keyOf(o) }) {
				again[i] = again[i].DeepCopy()
				again[i].SetName(o.GetName())
			}
		}
	}
	var targets []Target
	for _, o := range objects {
		targets = append(targets, Target{Manifest: o})
	}
	s, err := Resolve(Detect(objects, again), targets, false)
	if err != nil {
		return err
	}
	if err := s.repeat(calls, func(i int, _ Call, _ Values) (Values, error) { return againResults[i], nil }); err != nil {
		return err
	}
	applied := make([]*object, len(objects))
	for i, o := range objects {
		if applied[i], err = s.Apply(o); err != nil {
			return fmt.Errorf("%s: %w", keyOf(o), err)
		}
	}
	shared := compareRenderings(applied, again, func(o *object, d difference) bool { return isSecret(o) || d.length() > maxHarmlessLength })
	var errs []error
	for _, o := range applied {
		if fields := shared.Fields(o); len(fields) > 0 {
			errs = append(errs, fmt.Errorf("%s: a site cannot generate its own value for %s, so all sites would share this one: "+
				"set the chart's value for it, or let the chart use a Secret that you create at the site", keyOf(o), strings.Join(fields, ", ")))
		}
	}
	return errors.Join(errs...)
}

// length returns the length of the part between the common prefix and the common suffix.
func (d difference) length() int {
	own, other := d.own, d.other
	for own != "" && other != "" && own[0] == other[0] {
		own, other = own[1:], other[1:]
	}
	for own != "" && other != "" && own[len(own)-1] == other[len(other)-1] {
		own, other = own[:len(own)-1], other[:len(other)-1]
	}
	return max(len(own), len(other))
}

// usedCalls leaves out the calls whose results reach no object, and those that name an object. A name is no secret, and
// stays as it is in the package.
func usedCalls(calls []Call, objects []*object) (used []Call) {
	var texts, names Values
	for _, o := range objects {
		texts, names = appendStrings(texts, o.Object), append(names, o.GetName())
	}
	for _, call := range slices.Backward(calls) {
		if call.occursIn(texts) && !call.occursIn(names) {
			used, texts = append(used, call), append(texts, slices.Concat(call.Args...)...)
		}
	}
	slices.Reverse(used)
	return used
}

func (c Call) occursIn(texts Values) bool {
	for _, result := range c.Results {
		for _, form := range forms(result) {
			if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, form) }) {
				return true
			}
		}
	}
	return false
}

func appendStrings(texts Values, node any) Values {
	switch node := node.(type) {
	case string:
		return append(texts, node)
	case map[string]any:
		for _, child := range node {
			texts = appendStrings(texts, child)
		}
	case []any:
		for _, child := range node {
			texts = appendStrings(texts, child)
		}
	}
	return texts
}
