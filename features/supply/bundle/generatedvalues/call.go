package generatedvalues

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/template"

	"github.com/Masterminds/sprig/v3"
)

// Call is a call of a template function whose result is random, or is computed from one that is.
type Call struct {
	Function string `json:"function"`
	// Args has one string for a text or a number, the items of a list, or a certificate and its key.
	Args []Values `json:"args,omitempty"`
	// Results has one text, or a certificate and its key.
	Results Values `json:"results"`
}

// MarshalJSON encodes the values in base64, because they need not be text.
func (v Values) MarshalJSON() ([]byte, error) {
	raw := make([][]byte, len(v))
	for i, value := range v {
		raw[i] = []byte(value)
	}
	return json.Marshal(raw)
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *Values) UnmarshalJSON(text []byte) error {
	var raw [][]byte
	if err := json.Unmarshal(text, &raw); err != nil {
		return err
	}
	*v = make(Values, len(raw))
	for i, value := range raw {
		(*v)[i] = string(value)
	}
	return nil
}

// redrawFunction is the name of redraw in a Call. No template has it.
const redrawFunction = "redraw"

// maxNumber bounds the lengths and other numbers in a Call.
const maxNumber = 1 << 20

var (
	// randomFunctions return another result each time.
	randomFunctions = strings.Fields(`randAlphaNum randAlpha randNumeric randAscii randBytes uuidv4 shuffle genPrivateKey genCA genCAWithKey
		genSelfSignedCert genSelfSignedCertWithKey genSignedCert genSignedCertWithKey bcrypt htpasswd encryptAES ` + redrawFunction)
	// transformations are the functions in whose result the argument may no longer stand.
	transformations = strings.Fields(`b64enc b64dec b32enc sha1sum sha256sum sha512sum adler32sum derivePassword upper lower title trunc substr
		replace nospace trimAll trimPrefix trimSuffix regexFind regexReplaceAll regexReplaceAllLiteral quote urlquery`)
)

// repeatableFunctions returns the only functions that a package can make a site call.
var repeatableFunctions = sync.OnceValue(func() template.FuncMap {
	all, functions := sprig.TxtFuncMap(), template.FuncMap{}
	all["urlquery"], all[redrawFunction] = template.URLQueryEscaper, redraw
	for _, name := range slices.Concat(randomFunctions, transformations) {
		functions[name] = all[name]
	}
	return functions
})

// redraw returns a random text that can stand wherever the example does: it has the example's length and kinds of
// characters, and no other punctuation.
func redraw(example string) string {
	var kinds []string
	punctuation := strings.ReplaceAll(example, " ", "")
	for _, kind := range []string{"abcdefghijklmnopqrstuvwxyz", "ABCDEFGHIJKLMNOPQRSTUVWXYZ", "0123456789"} {
		if strings.ContainsAny(example, kind) {
			kinds = append(kinds, kind)
		}
		punctuation = strings.Map(func(r rune) rune {
			if strings.ContainsRune(kind, r) {
				return -1
			}
			return r
		}, punctuation)
	}
	if punctuation != "" {
		kinds = append(kinds, string(slices.Compact(slices.Sorted(slices.Values([]rune(punctuation))))))
	}
	alphabet, text := []rune(strings.Join(kinds, "")), []rune(example)
	for {
		for i := range text {
			n, _ := rand.Int(rand.Reader, big.NewInt(int64(len(alphabet)))) // crypto/rand never returns an error
			text[i] = alphabet[n.Int64()]
		}
		if !slices.ContainsFunc(kinds, func(kind string) bool { return !strings.ContainsAny(string(text), kind) }) {
			return string(text)
		}
	}
}

// execute makes the call. Its errors quote no value.
func (c Call) execute() (results Values, err error) {
	failure := fmt.Errorf("the chart's call of %s cannot be repeated at this site: pack the chart with its result as a value", c.Function)
	function, ok := repeatableFunctions()[c.Function]
	if !ok {
		return nil, fmt.Errorf("this controld cannot repeat the chart's call of %.40q: upgrade it to the version of tripod-pack", c.Function)
	}
	defer func() { // Template functions report bad arguments in this way too.
		if recover() != nil {
			results, err = nil, failure
		}
	}()
	f := reflect.ValueOf(function)
	args := make([]reflect.Value, len(c.Args))
	for i, arg := range c.Args {
		if args[i], err = decodeOperand(arg, f.Type().In(i)); err != nil {
			return nil, failure
		}
	}
	results, ok = encodeResults(invoke(f, args))
	if !ok || len(results) != len(c.Results) {
		return nil, failure
	}
	return results, nil
}

// invoke takes the variadic arguments of f as one list.
func invoke(f reflect.Value, args []reflect.Value) []reflect.Value {
	if f.Type().IsVariadic() {
		return f.CallSlice(args)
	}
	return f.Call(args)
}

// encodeResults returns false if the function has failed.
func encodeResults(out []reflect.Value) (Values, bool) {
	if len(out) > 1 && !out[1].IsNil() {
		return nil, false
	}
	return encodeOperand(out[0])
}

// encodeOperand returns false for a list with other items than strings. The only struct is Sprig's certificate.
func encodeOperand(v reflect.Value) (encoded Values, ok bool) {
	switch v.Kind() {
	case reflect.Struct:
		return Values{v.FieldByName("Cert").String(), v.FieldByName("Key").String()}, true
	case reflect.Slice:
		for i := range v.Len() {
			item, ok := v.Index(i).Interface().(string)
			if !ok {
				return nil, false
			}
			encoded = append(encoded, item)
		}
		return encoded, true
	default:
		return Values{fmt.Sprint(v.Interface())}, true
	}
}

func decodeOperand(encoded Values, t reflect.Type) (reflect.Value, error) {
	v := reflect.New(t).Elem()
	switch t.Kind() {
	case reflect.Struct:
		v.FieldByName("Cert").SetString(encoded[0])
		v.FieldByName("Key").SetString(encoded[1])
	case reflect.Slice:
		for _, item := range encoded {
			v = reflect.Append(v, reflect.ValueOf(item))
		}
	case reflect.String:
		v.SetString(encoded[0])
	default:
		n, err := strconv.Atoi(encoded[0])
		if err != nil || n > maxNumber {
			return v, errors.New("not a number, or too large")
		}
		v.Set(reflect.ValueOf(n).Convert(t))
	}
	return v, nil
}

// Recorder notes the calls of one rendering.
type Recorder struct{ Calls []Call }

// Wrap replaces the functions whose calls a site can repeat with ones that record them. It adds those that are missing.
func (r *Recorder) Wrap(functions template.FuncMap) {
	for name, function := range repeatableFunctions() {
		if name == redrawFunction {
			continue
		}
		if given, ok := functions[name]; ok {
			function = given
		}
		f, isRandom := reflect.ValueOf(function), slices.Contains(randomFunctions, name)
		functions[name] = reflect.MakeFunc(f.Type(), func(args []reflect.Value) []reflect.Value {
			out := invoke(f, args)
			if isRandom || len(r.Calls) > 0 {
				r.record(name, args, out)
			}
			return out
		}).Interface()
	}
}

func (r *Recorder) record(function string, args, out []reflect.Value) {
	results, ok := encodeResults(out)
	if !ok {
		return
	}
	call := Call{Function: function, Results: results}
	for _, arg := range args {
		encoded, ok := encodeOperand(arg)
		if !ok {
			return
		}
		call.Args = append(call.Args, encoded)
	}
	r.Calls = append(r.Calls, call)
}
