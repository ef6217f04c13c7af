package generatedvalues

import (
	"encoding/base64"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

var (
	alphanumericForm = regexp.MustCompile(`^[A-Za-z0-9]{4,}$`)
	// hashForm matches what may be a digest, in hexadecimal or in base32.
	hashForm   = regexp.MustCompile(`^(?:[0-9a-f]{8,}|[0-9A-F]{8,}|[A-Z2-7]{8,})$`)
	uuidForm   = regexp.MustCompile(`^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	bcryptForm = regexp.MustCompile(bcryptPattern)
	printable  = regexp.MustCompile(`^[\s -~]+$`)
)

// InferCalls returns calls for a package that does not list them. It covers only values whose form shows that they are
// random, or the base64 encoding of such a one. A hash or a certificate gets no call: see Substitution.SharedFields.
func InferCalls(values Values, objects []*unstructured.Unstructured) []Call {
	var hashes Values
	for _, o := range objects {
		for _, f := range fieldsOf(o) {
			hashes = append(hashes, bcryptForm.FindAllString(f.text, -1)...)
		}
	}
	var sources, encodings []Call
	for _, value := range values {
		decoded, err := base64.StdEncoding.DecodeString(value)
		isText := err == nil && printable.Match(decoded)
		switch {
		case slices.ContainsFunc(hashes, func(hash string) bool { return strings.Contains(hash, value) }):
		case isText && len(values.in(string(decoded))) > 0:
			encodings = append(encodings, Call{Function: "b64enc", Args: []Values{{string(decoded)}}, Results: Values{value}})
		case isText && len(decoded) >= minEmbeddedLength:
			if source, ok := inferSource(string(decoded), values); ok {
				sources = append(sources, source)
				encodings = append(encodings, Call{Function: "b64enc", Args: []Values{{string(decoded)}}, Results: Values{value}})
			}
		default:
			if source, ok := inferSource(value, values); ok {
				sources = append(sources, source)
			}
		}
	}
	// An encoding is longer than its argument, which may contain another one.
	slices.SortStableFunc(encodings, func(a, b Call) int { return len(a.Results[0]) - len(b.Results[0]) })
	return append(sources, encodings...)
}

// inferSource returns a random call that may have returned the value.
func inferSource(value string, all Values) (Call, bool) {
	randomBytes := func(raw string) Call {
		return Call{Function: "randBytes", Args: []Values{{strconv.Itoa(len(raw))}}, Results: Values{encode(raw)}}
	}
	// A value that has a common part with another one follows that one, or was computed from it.
	if slices.ContainsFunc(all, func(other string) bool {
		if other == value {
			return false
		}
		own, folded := strings.ToLower(value), strings.ToLower(other)
		return len(other) >= minEmbeddedLength && strings.Contains(own, folded) || !strings.Contains(other, value) && strings.Contains(folded, own)
	}) {
		return Call{}, false
	}
	decoded, err := base64.StdEncoding.DecodeString(value)
	switch {
	case !utf8.ValidString(value):
		return randomBytes(value), true
	case uuidForm.MatchString(value):
		return Call{Function: "uuidv4", Results: Values{value}}, true
	case hashForm.MatchString(value):
		return Call{}, false
	case alphanumericForm.MatchString(value):
		return Call{Function: redrawFunction, Args: []Values{{value}}, Results: Values{value}}, true
	case err == nil && !utf8.Valid(decoded):
		return randomBytes(string(decoded)), true
	}
	return Call{}, false
}

// PrivateKeys returns the values that contain a private key.
func (v Values) PrivateKeys() Values {
	return slices.DeleteFunc(slices.Clone(v), func(value string) bool { return !strings.Contains(string(asPEM(value)), "PRIVATE KEY-----") })
}
