package generatedvalues

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const (
	// minResultLength is the length from which a call's result can be recognized in the arguments of a later call.
	minResultLength = 4
	// maxIndentation is how far a PEM block may be indented inside a configuration file.
	maxIndentation = 24
)

// Drawn has a site's results of a package's random calls, by a digest of the call. It contains passwords and keys.
type Drawn map[string]DrawnResults

// DrawnResults are valid as long as the call has the same arguments at the site.
type DrawnResults struct {
	ArgsDigest string `json:"args"`
	Results    Values `json:"results"`
}

func digestOf(operands ...Values) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", operands))
	return fmt.Sprintf("%x", sum[:16])
}

// replacements maps texts of a package to those of a site.
type replacements map[string]string

// withoutFinalNewline returns a result as it stands in an object, where YAML may have removed the end of a PEM block.
func withoutFinalNewline(result string) string { return strings.TrimSuffix(result, "\n") }

// forms returns the ways in which a result may be written.
func forms(result string) Values {
	all := Values{withoutFinalNewline(result)}
	if strings.HasPrefix(result, "-----BEGIN ") {
		for n := 1; n <= maxIndentation; n++ {
			all = append(all, strings.ReplaceAll(all[0], "\n", "\n"+strings.Repeat(" ", n)))
		}
	}
	return all
}

func (r replacements) add(results, own Values) {
	for i, result := range results {
		from, to := forms(result), forms(own[i])
		for n := range min(len(from), len(to)) {
			if len(from[n]) >= minResultLength {
				r[from[n]] = to[n]
			}
		}
	}
}

func (r replacements) applyTo(args []Values) []Values {
	replacer, replaced := newReplacer(r), make([]Values, len(args))
	for i, arg := range args {
		for _, text := range arg {
			replaced[i] = append(replaced[i], replacer.Replace(text))
		}
	}
	return replaced
}

// Draw repeats a package's calls, so that each value which the cluster does not have yet is the site's own. It reuses the
// results in earlier. The caller must store those that it returns before it writes an object, because a hook's object may
// be gone when the next one needs the same value.
func (s *Substitution) Draw(calls []Call, earlier Drawn) (Drawn, error) {
	drawn := Drawn{}
	err := s.repeat(calls, func(i int, call Call, known Values) (Values, error) {
		key, args := digestOf(Values{call.Function}, calls[i].Results), digestOf(call.Args...)
		results := slices.Clone(known)
		if slices.Contains(known, "") {
			fresh := earlier[key].Results
			if earlier[key].ArgsDigest != args || len(fresh) != len(known) {
				var err error
				if fresh, err = call.execute(); err != nil {
					return nil, err
				}
			}
			for n := range results {
				if results[n] == "" {
					results[n] = fresh[n]
				}
			}
		}
		if slices.Contains(randomFunctions, call.Function) {
			drawn[key] = DrawnResults{args, results}
		}
		return results, nil
	})
	return drawn, err
}

// repeat adds the results of the calls to the substitution. resultsOf gets each call with the site's arguments, and the
// results that the cluster has, of which the others are empty.
func (s *Substitution) repeat(calls []Call, resultsOf func(i int, call Call, known Values) (Values, error)) error {
	live := replacements{}
	for value, current := range withEncodings(s.current, 0) {
		live.add(Values{value}, Values{current})
	}
	own := maps.Clone(live)
	for i, call := range calls {
		known := make(Values, len(call.Results))
		for n, result := range call.Results {
			known[n] = s.findInCluster(result, live)
		}
		call.Args = own.applyTo(call.Args)
		results, err := resultsOf(i, call, known)
		if err != nil {
			return err
		}
		own.add(call.Results, results)
	}
	replacer := newReplacer(own)
	for _, value := range s.values {
		if s.current[value] != "" {
			continue
		}
		if replaced := replacer.Replace(value); replaced != value {
			s.current[value] = replaced
		} else if decoded, err := base64.StdEncoding.DecodeString(own[encode(value)]); err == nil && len(decoded) > 0 && string(decoded) != value {
			s.current[value] = string(decoded) // A Secret has random bytes in its data.
		}
	}
	for text, replaced := range own {
		if s.current[text] == "" && (replaced != text || live[text] != "") { // An unchanged text is still the package's.
			s.current[text] = replaced
		}
	}
	s.buildReplacer(s.sources)
	return nil
}

// findInCluster returns what the cluster has in the place of a result, or "". A value is a whole word or more, so it may
// also be a part of the result, or contain it.
func (s *Substitution) findInCluster(result string, live replacements) string {
	text := withoutFinalNewline(result)
	if current, ok := live[text]; ok {
		return current + result[len(text):]
	}
	if decoded, err := base64.StdEncoding.DecodeString(live[encode(result)]); err == nil && len(decoded) > 0 {
		return string(decoded) // The cluster has only its encoding.
	}
	for _, indented := range forms(result)[1:] {
		if current, ok := live[indented]; ok {
			return string(asPEM(current)) + result[len(text):]
		}
	}
	if parts := s.values.in(text); len(parts) > 0 && !slices.ContainsFunc(parts, func(part string) bool { return live[withoutFinalNewline(part)] == "" }) {
		replaced := newReplacer(live).Replace(result)
		// A certificate that is not a value is replaced by each package.
		if !slices.ContainsFunc(pemBlocks.FindAllString(result, -1), func(block string) bool { return len(s.values.in(block)) == 0 }) {
			return replaced
		}
	}
	for _, value := range s.values {
		before, after, found := strings.Cut(value, text)
		if !found {
			continue
		}
		current, hasPrefix := strings.CutPrefix(s.current[value], before)
		if current, hasSuffix := strings.CutSuffix(current, after); hasPrefix && hasSuffix && current != "" {
			return current + result[len(text):]
		}
	}
	return ""
}

// SharedFields returns the fields of a manifest in which Apply would leave a secret of the package, although the cluster
// does not have it yet. It is meant for a package that does not list its calls.
func (s *Substitution) SharedFields(manifest *unstructured.Unstructured) []string {
	fields := fieldsOf(manifest)
	return slices.DeleteFunc(s.values.Fields(manifest), func(name string) bool {
		_, isKept := s.kept[manifest][name]
		return isKept || !slices.ContainsFunc(s.values.in(fields[name].text), func(value string) bool {
			return s.current[value] == "" && s.replacer.Replace(value) == value && (isSecret(manifest) || len(value) > maxHarmlessLength)
		})
	})
}
