package fields

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// openTypes have constants, but their values are compared as text, so a new one needs no code.
var openTypes = []reflect.Type{
	reflect.TypeFor[corev1.ConditionStatus](),
	reflect.TypeFor[corev1.FinalizerName](),
	reflect.TypeFor[corev1.PodConditionType](),
	reflect.TypeFor[corev1.ResourceName](),
}

// untypedEnumerations has the prefix of the constants for each enumeration of the core group whose field is a plain string.
// The walk through the types cannot find these.
var untypedEnumerations = []string{"ServiceTrafficDistribution"}

func untypedConstants(t *testing.T, prefix string) []string {
	t.Helper()
	return slices.DeleteFunc(parseConstants(t, "k8s.io/api/core/v1")[""], func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// enumerationCache has the names of the constants in k8s.io/api, by package path and type name.
type enumerationCache map[string]map[string][]string

// constants returns the names of an enumeration's values, and nil for any other type.
func (c enumerationCache) constants(t *testing.T, typ reflect.Type) []string {
	t.Helper()
	if slices.Contains(openTypes, typ) {
		return nil
	}
	if c[typ.PkgPath()] == nil {
		c[typ.PkgPath()] = parseConstants(t, typ.PkgPath())
	}
	return c[typ.PkgPath()][typ.Name()]
}

// parseConstants returns the names of a package's constants by the name of their type, which is "" if they have none.
func parseConstants(t *testing.T, pkgPath string) map[string][]string {
	t.Helper()
	dir, err := moduleDir("k8s.io/api")
	if err != nil {
		t.Fatal(err)
	}
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, strings.TrimPrefix(pkgPath, "k8s.io/api/"), "types.go"), nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	byType := map[string][]string{}
	for node := range ast.Preorder(file) {
		spec, isValue := node.(*ast.ValueSpec)
		if !isValue || len(spec.Values) != 1 {
			continue
		}
		typ := spec.Type
		if conversion, isCall := spec.Values[0].(*ast.CallExpr); isCall {
			typ = conversion.Fun
		}
		typeName := ""
		if name, isNamed := typ.(*ast.Ident); isNamed {
			typeName = name.Name
		}
		byType[typeName] = append(byType[typeName], spec.Names[0].Name)
	}
	return byType
}

// checkValues verifies the entries of one enumeration, and marks them as used. Only one value may be left to the code's
// default branch, because two values there would behave alike.
func checkValues(t *testing.T, src *sourceCache, all map[string]*entry, section string, constants []string) (errs []error) {
	hasDefault := false
	for _, name := range constants {
		value := all[section+"."+name]
		if value == nil {
			errs = append(errs, fmt.Errorf("%s.%s has no entry in fields.txt: implement the value, reject it, or warn the user", section, name))
			continue
		}
		value.used = true
		var err error
		switch {
		case value.verdict != "otherwise":
			err = value.check(t, src, name, nil)
		case hasDefault:
			err = errors.New("another value already takes the default branch")
		default:
			hasDefault, err = true, checkDefaultBranch(src, value.verdictDetail, constants)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("fields.txt:%d: %s.%s: %w", value.line, section, name, err))
		}
	}
	return errs
}

func checkDefaultBranch(src *sourceCache, path string, constants []string) error {
	file, err := src.read(path)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(constants, func(name string) bool { return file.selectors[name] }) {
		return fmt.Errorf("%s tests for no value of this type", path)
	}
	return nil
}

func TestEnumerationCache_FindsBothFormsOfConstants(t *testing.T) {
	got := enumerationCache{}.constants(t, reflect.TypeFor[discoveryv1.AddressType]())
	got = append(got, enumerationCache{}.constants(t, reflect.TypeFor[corev1.URIScheme]())...)
	if want := []string{"AddressTypeIPv4", "AddressTypeIPv6", "AddressTypeFQDN", "URISchemeHTTP", "URISchemeHTTPS"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCheckValues_RejectsFalseEntries(t *testing.T) {
	const plan = "controllers/cronjob/plan.go"
	src := &sourceCache{map[string]*parsedSourceFile{}, map[string]string{}}
	for name, c := range map[string]struct {
		allow, replace *entry
		want           string
	}{
		"correct":        {allow: &entry{verdict: "otherwise", verdictDetail: plan}, replace: &entry{verdict: "done", verdictDetail: plan}},
		"new value":      {allow: &entry{verdict: "otherwise", verdictDetail: plan}, want: "has no entry"},
		"two defaults":   {allow: &entry{verdict: "otherwise", verdictDetail: plan}, replace: &entry{verdict: "otherwise", verdictDetail: plan}, want: "already takes"},
		"unrelated file": {allow: &entry{verdict: "otherwise", verdictDetail: "nodeagent/dns.go"}, replace: &entry{verdict: "done", verdictDetail: plan}, want: "tests for no value"},
		"value not read": {allow: &entry{verdict: "otherwise", verdictDetail: plan}, replace: &entry{verdict: "done", verdictDetail: "nodeagent/dns.go"}, want: "does not look at"},
	} {
		all := map[string]*entry{"Policy.AllowConcurrent": c.allow, "Policy.ReplaceConcurrent": c.replace}
		err := errors.Join(checkValues(t, src, all, "Policy", []string{"AllowConcurrent", "ReplaceConcurrent"})...)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
