package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// typeCheckSource type-checks declarations as a package of this module.
func typeCheckSource(t *testing.T, declarations string) (*sourcePackage, *types.Package) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "p.go", "package p\n"+declarations, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	p := &sourcePackage{files: []*ast.File{f}, info: newInfo()}
	checked, err := new(types.Config).Check(module+"p", fset, p.files, p.info)
	if err != nil {
		t.Fatal(err)
	}
	return p, checked
}

func featureTexts(list []feature) (out []string) {
	for _, f := range list {
		out = append(out, f.text)
	}
	return out
}

func TestGoAPI_ReportsOnlyIncompatibleChanges(t *testing.T) {
	for name, c := range map[string]struct{ before, after, want string }{
		"function added":        {"func F() {}", "func F() {}; func G() {}", ""},
		"function removed":      {"func F() {}; func G() {}", "func F() {}", "G func()"},
		"parameter renamed":     {"func F(a int, f func(b byte)) {}", "func F(c int, g func(d uint8)) {}", ""},
		"parameter added":       {"func F(int) {}", "func F(int, ...int) {}", "F func(int)"},
		"constraint narrowed":   {"func F[T any](T) {}", "func F[T comparable](T) {}", "F func[interface{}]($0)"},
		"variable retyped":      {"var V int", "var V int64", "V var int"},
		"limit changed":         {"const C = 1", "const C = 2", ""},
		"path changed":          {`const C = "/a"`, `const C = "/b"`, `C const untyped string = "/a"`},
		"enumeration shifted":   {"type E int; const A E = 0", "type E int; const A E = 1", "A const E = 0"},
		"field added":           {"type T struct{ A int }", "type T struct{ B, A int }", ""},
		"field removed":         {"type T struct{ A, B int }", "type T struct{ A int }", "T.B field int"},
		"field made promoted":   {"type T struct{ A int }", "type T struct{ e }; type e struct{ A int }", "T.A field int"},
		"field made direct":     {"type T struct{ e }; type e struct{ A int }", "type T struct{ A int }", ""},
		"JSON key added":        {"type T struct{ A int }", "type T struct{ A int `json:\"A\"` }", ""},
		"JSON key changed":      {"type T struct{ A int `json:\"a\"` }", "type T struct{ A int `json:\"b\"` }", "T.A field int, JSON a"},
		"no longer comparable":  {"type T struct{}", "type T struct{ f func() }", "T is comparable"},
		"receiver made value":   {"type T int; func (*T) M() {}", "type T int; func (T) M() {}", ""},
		"receiver made pointer": {"type T int; func (T) M() {}", "type T int; func (*T) M() {}", "T.M method()"},
		"interface extended":    {"type I interface{ A() }", "type I interface{ A(); B() }", "I is interface{A}"},
		"sealed one extended":   {"type I interface{ a() }", "type I interface{ a(); B() }", ""},
		"renamed with alias":    {"type T struct{ A int }; func F(T) {}", "type U struct{ A int }; type T = U; func F(U) {}", ""},
		"renamed without alias": {"type T []int", "type U []int", "T is []int; T type"},
		"alias removed":         {"type U []int; type T = U", "type U []int", "T = U"},
	} {
		_, before := typeCheckSource(t, c.before)
		_, after := typeCheckSource(t, c.after)
		released := describePackages([]*types.Package{before}, nil)
		missing := released.missingFrom(describePackages([]*types.Package{after}, released))
		if got := strings.Join(featureTexts(missing), "; "); got != c.want {
			t.Errorf("%s: got the missing features %q, want %q", name, got, c.want)
		}
	}
}

func TestGoAPI_IgnoresOnlyTheFolderOfInternalTypes(t *testing.T) {
	for importPath, want := range map[string]string{
		module + "internal/q":       "internal/q.T",
		module + "internal/group/q": "internal/q.T",
		module + "p/internal/q":     "internal/q.T",
		module + "group/q":          "group/q.T",
		module + "notinternal/q":    "notinternal/q.T",
		"example.com/internal/q":    "example.com/internal/q.T",
	} {
		name := types.NewTypeName(token.NoPos, types.NewPackage(importPath, "q"), "T", nil)
		if got := new(apiWriter).typeName(types.NewNamed(name, types.Typ[types.Int], nil)); got != want {
			t.Errorf("%s: got the type name %s, want %s", importPath, got, want)
		}
	}
}

func TestJSONFields_FollowEncodingJSON(t *testing.T) {
	_, p := typeCheckSource(t, strings.ReplaceAll(`
type T struct {
	embedded
	Renamed  *int 'json:"renamed,omitempty"'
	Skipped  int  'json:"-"'
	hidden   int
	List     []struct{ On bool }
	ByName   map[string]text
	Bytes    []byte
	Children []T
}
type embedded struct{ Name string }
type text struct{ Inner int }
func (text) MarshalText() ([]byte, error) { return nil, nil }`, "'", "`"))
	found := features{}
	addJSONFields(found, "T", p.Scope().Lookup("T").Type())
	want := []string{".ByName.* string", ".Bytes base64", ".Children[] recursive", ".List[].On bool", ".Name string", ".renamed number"}
	if got := featureTexts(found.sorted()); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEvaluator_FindsTheValuesOfAnArgument(t *testing.T) {
	for name, c := range map[string]struct{ body, want string }{
		"constant":   {`const p = "a"; use(p + "b")`, "ab"},
		"parameters": {`f := func(a, b string) { use(a + b) }; f("a", "1"); f("b", "2")`, "a1 b2"},
		"list":       {`for _, s := range []string{"a", "b"} { use(s + s) }`, "aa bb"},
		"map":        {`for k, v := range map[string]string{"a": "1", "b": "2"} { use(k + v) }`, "a1 b2"},
		"table":      {`for _, r := range []struct{ a, b string }{{"a", "1"}, {b: "2", a: "b"}} { use(r.a + r.b) }`, "a1 b2"},
		"reassigned": {`s := "a"; s = "b"; use("/" + s)`, "/*"},
		"recursive":  {`again("a")} ; func again(s string) { use(s); again(s + "b")`, "a *b"},
	} {
		p, _ := typeCheckSource(t, "func use(string) {}\nfunc main() {"+c.body+"}")
		var got []string
		p.inspect(func(n ast.Node) {
			if call, ok := n.(*ast.CallExpr); ok && p.calleeName(call) == module+"p.use" {
				got = append(got, slices.Concat(newEvaluator(p).possibleValues(call.Args[0])...)...)
			}
		})
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
